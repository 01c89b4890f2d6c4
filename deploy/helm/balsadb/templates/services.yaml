# Where the nodes find each other, ready or not: none becomes ready before it has found the others.
apiVersion: v1
kind: Service
metadata:
  {{- include "balsadb.metadata" (dict "root" . "suffix" "-peers") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "balsadb.selector" . }}
  ports:
    - {name: peers, port: 8001, targetPort: peers}
    - {name: clients, port: 7001, targetPort: clients}
    - {name: http, port: 9001, targetPort: http}
---
# Where clients connect: any node that can serve.
apiVersion: v1
kind: Service
metadata:
  {{- include "balsadb.metadata" (dict "root" . "annotations" (.Values.service).annotations) | nindent 2 }}
spec:
  selector: {{ include "balsadb.selector" . }}
  ports:
    - {name: clients, port: 7001, targetPort: clients}
