"""`balsadb certs`: a private CA, and a directory of certificates for each node and client."""
