"""What tests of the storage share."""
