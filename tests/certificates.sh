# Certificates and a peer secret as an outside CA would make them, in the current directory.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 \
        -subj "/CN=balsadb peers" -addext keyUsage=critical,keyCertSign,cRLSign \
        -keyout peer-ca.key -out peer-ca.pem
for id in 1 2 3; do
    openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
            -subj "/CN=balsadb node $id" -keyout peer-$id.key -out peer-$id.csr
    echo "subjectAltName=URI:balsadb://node/$id" > peer-$id.ext
    openssl x509 -req -in peer-$id.csr -CA peer-ca.pem -CAkey peer-ca.key -CAcreateserial \
            -days 365 -extfile peer-$id.ext -out peer-$id.pem
done
chmod 600 *.key
(umask 077; openssl rand -hex 32 > peer.secret)
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 \
        -subj "/CN=balsadb clients" -addext keyUsage=critical,keyCertSign,cRLSign \
        -keyout ca.key -out ca.pem
openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
        -subj "/CN=db1" -keyout server.key -out server.csr
echo "subjectAltName=DNS:db1,DNS:localhost,IP:127.0.0.1" > server.ext
openssl x509 -req -in server.csr -CA ca.pem -CAkey ca.key -CAcreateserial \
        -days 365 -extfile server.ext -out server.pem
openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
        -subj "/CN=shop" -keyout client.key -out client.csr
openssl x509 -req -in client.csr -CA ca.pem -CAkey ca.key -CAcreateserial \
        -days 365 -out client.pem
chmod 600 *.key
