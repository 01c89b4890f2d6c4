"""This node among the others: members, identities, contact, and fitness to lead."""
