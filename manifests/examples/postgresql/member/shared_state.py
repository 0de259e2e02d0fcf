"""The Secrets and settings that the members share through the Kubernetes API."""
import base64
import json
import os
import secrets
import ssl
import time
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

NAME = os.environ["CLUSTER_NAME"]
LABELS = {"app": NAME, "cluster-name": NAME}
ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
NAMESPACE = (ACCOUNT / "namespace").read_text().strip()
MEMBER_SECRET = f"{NAME}-members"
SETTINGS = f"{NAME}-config"
DATA_REPLACED_AT = "flotilla.dev/data-replaced-at"
TIMEOUT_SECONDS = 15
RETRY_SECONDS = 2


def request(method: str, path: str, body: dict | None = None) -> dict | None:
    """Retries until the API responds. Returns None if the object is missing or the write conflicts."""
    server = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}:{os.environ['KUBERNETES_SERVICE_PORT']}"
    url = f"{server}/api/v1/namespaces/{NAMESPACE}/{path}"
    context = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
    data = json.dumps(body).encode() if body else None
    while True:
        headers = {
            "Authorization": f"Bearer {(ACCOUNT / 'token').read_text().strip()}",
            "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
        }
        try:
            with urlopen(Request(url, data, headers, method=method), timeout=TIMEOUT_SECONDS, context=context) as reply:
                return json.load(reply)
        except (OSError, HTTPException) as error:
            if isinstance(error, HTTPError) and error.code in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
                return None
            print(f"{method} {path} failed, retrying: {error}", flush=True)
            time.sleep(RETRY_SECONDS)


def ensure_object(resource: str, name: str, fields: dict) -> dict:
    """Returns the stored object, which is that of the member that created it first."""
    body = {"metadata": {"name": name, "labels": LABELS}, **fields}
    while not (stored := request("GET", f"{resource}/{name}") or request("POST", resource, body)):
        time.sleep(RETRY_SECONDS)
    return stored


def ensure_secret(name: str, values: dict[str, str]) -> dict[str, str]:
    secret = ensure_object("secrets", name, {"stringData": values})
    return {key: base64.b64decode(value).decode() for key, value in secret["data"].items()}


def ensure_member_passwords() -> dict[str, str]:
    return ensure_secret(MEMBER_SECRET, {user: secrets.token_hex(24) for user in ("postgres", "replicator", "patroni")})


def ensure_application_secret() -> dict[str, str]:
    password = secrets.token_hex(24)
    values = {
        "PGHOST": f"{NAME}.{NAMESPACE}.svc",
        "PGUSER": "app",
        "PGPASSWORD": password,
        "PGDATABASE": "app",
        "DATABASE_URL": f"postgresql://app:{password}@{NAME}.{NAMESPACE}.svc:5432/app",
    }
    return ensure_secret(f"{NAME}-app", values)


def annotations_of(found: dict | None) -> dict[str, str]:
    return (found and found["metadata"].get("annotations")) or {}


def annotate_if_unchanged(config_map: dict, annotations: dict[str, str | None]) -> bool:
    metadata = config_map["metadata"]
    patch = {"metadata": {"resourceVersion": metadata["resourceVersion"], "annotations": annotations}}
    return request("PATCH", f"configmaps/{metadata['name']}", patch) is not None


def identify_claims() -> set[str]:
    """Returns one value for each member's claim, which changes whenever Flotilla replaces its data."""
    claims = request("GET", f"persistentvolumeclaims?labelSelector=app%3D{NAME}")["items"]
    return {f"{claim['metadata']['uid']}/{annotations_of(claim).get(DATA_REPLACED_AT, '')}" for claim in claims}


def try_prepare_cluster(settings: dict) -> bool:
    # These are read first, so that a slow member cannot clear what the others have written since the restore.
    election = [request("GET", f"configmaps/{NAME}-{key}") for key in ("leader", "sync", "failover")]
    config = ensure_object("configmaps", SETTINGS, {})
    claims = identify_claims()
    changes = {"config": json.dumps(settings), "claims": " ".join(sorted(claims))}
    known_claims = annotations_of(config).get("claims", "").split()
    if known_claims and claims and claims.isdisjoint(known_claims):
        print("the data of all members was replaced; clearing Patroni's state", flush=True)
        changes.update(initialize=None, history=None)
        for config_map in filter(None, election):
            if not annotate_if_unchanged(config_map, dict.fromkeys(annotations_of(config_map))):
                return False
    return annotate_if_unchanged(config, changes)


def prepare_cluster(settings: dict) -> None:
    """Publishes Patroni's dynamic configuration, and clears its state after a restore of all members.

    That state keeps a stale member from becoming the primary, and after a restore every member looks stale.
    """
    while not try_prepare_cluster(settings):
        time.sleep(RETRY_SECONDS)


def is_initialized() -> bool:
    is_known_to_patroni = "initialize" in annotations_of(request("GET", f"configmaps/{SETTINGS}"))
    return is_known_to_patroni or "initialized" in annotations_of(request("GET", f"secrets/{MEMBER_SECRET}"))


def mark_initialized() -> None:
    """Unlike Patroni's own record, this one survives a restore."""
    request("PATCH", f"secrets/{MEMBER_SECRET}", {"metadata": {"annotations": {"initialized": "true"}}})
