"""Deletes the pods of a StatefulSet that have an outdated template and stay unready.

A rolling update replaces one pod and waits until it is ready, but a node is ready only with a majority. So
once most pods are broken, Kubernetes never applies the template that mends them.

Arguments: the namespace and the name of the StatefulSet.
"""

import json
import os
import ssl
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable

ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
LOOKS = 10
"""For how many seconds a pod must stay unready. An election is shorter."""

Call = Callable[..., dict]


def call(path: str, method: str = "GET", body: object = None) -> dict:
    """Send a request to the API server. Return {} if the object is gone or was replaced."""
    host, port = os.environ["KUBERNETES_SERVICE_HOST"], os.environ["KUBERNETES_SERVICE_PORT"]
    url = f"https://[{host}]:{port}{path}" if ":" in host else f"https://{host}:{port}{path}"
    with open(f"{ACCOUNT}/token") as token:
        headers = {"Authorization": f"Bearer {token.read()}", "Content-Type": "application/json"}
    context = ssl.create_default_context(cafile=f"{ACCOUNT}/ca.crt")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the CAs of older clusters lack a key identifier
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
    )
    data = None if body is None else json.dumps(body).encode()
    try:
        with opener.open(urllib.request.Request(url, data, headers, method=method), timeout=30) as reply:
            return json.load(reply)
    except urllib.error.HTTPError as error:
        if error.code not in (404, 409):
            raise
        return {}


def broken(call: Call, namespace: str, name: str) -> set[tuple[str, str]]:
    """Return the path and the uid of each pod that is outdated and unready."""
    while True:
        group = call(f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}")
        if group and group["status"].get("observedGeneration") == group["metadata"]["generation"]:
            break
        time.sleep(1)
    found = set()
    for ordinal in range(1, group["spec"]["replicas"] + 1):
        path = f"/api/v1/namespaces/{namespace}/pods/{name}-{ordinal}"
        if pod := call(path):
            revision = pod["metadata"]["labels"]["controller-revision-hash"]
            conditions = {one["type"]: one["status"] for one in pod["status"].get("conditions", ())}
            if revision != group["status"]["updateRevision"] and conditions.get("Ready") != "True":
                found.add((path, pod["metadata"]["uid"]))
    return found


def repair(call: Call, namespace: str, name: str) -> None:
    """Delete the pods that are broken at every look."""
    pods = broken(call, namespace, name)
    for _ in range(LOOKS):
        if pods:
            time.sleep(1)
            pods &= broken(call, namespace, name)
    for path, uid in sorted(pods):
        print(f"deleting {path}: it is outdated and not ready")
        call(path, "DELETE", {"preconditions": {"uid": uid}})


if __name__ == "__main__":
    repair(call, *sys.argv[1:])
