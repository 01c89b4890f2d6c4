"""The data types, most of them on a counted B+-tree whose pages are records of the store."""
