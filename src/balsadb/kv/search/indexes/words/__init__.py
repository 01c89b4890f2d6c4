"""What a word is (docs/architecture/search.md#words).

tokenizers         divide a text into words; an index keeps the one that it was created with
characters         looks characters up in `unicode_tables`, which is generated
undivided          the words of the ASCII tokenizer, beside their parts
stems              the stemmers, and where the words of a stem are in a vocabulary
stem_cache         keeps a node's tables of stems up to date
"""
