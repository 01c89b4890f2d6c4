# Where the nodes find each other, ready or not: none becomes ready before it has found the others.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  labels: { {{- include "balsadb.labels" . -}} }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { {{- include "balsadb.labels" . -}} }
  ports:
    - {name: peers, port: 8001, targetPort: peers}
    - {name: clients, port: 7001, targetPort: clients}
    - {name: http, port: 9001, targetPort: http}
---
# Where clients connect: any node that can serve.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: { {{- include "balsadb.labels" . -}} }
spec:
  selector: { {{- include "balsadb.labels" . -}} }
  ports:
    - {name: clients, port: 7001, targetPort: clients}
