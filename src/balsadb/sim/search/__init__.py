"""Random documents and searches, and a model that checks the answers. The fuzzer and the tests use it too."""
