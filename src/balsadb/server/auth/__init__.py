"""Authentication: passwords, logins and protected mode."""
