"""The Helm chart and the manifest on real kubelets, under producers that check every acknowledgement.

The arguments select among the steps at the end. Those that need a release install one first.
"""

import functools
import json
import sys
import time
from pathlib import Path

import argo
import control_plane
from control_plane import HOST, NEW, RELEASED, apply, create_namespace, volume
from ledger import PARTITIONS, Ledger
from machine import INPUT, SOURCE, attempt, check, install_package, main, refused, run, succeeds, until
from release import CHART, Release

ADDRESSES = [{"host": HOST, "port": 30091 + at} for at in range(5)]
SMALL = {"resources": {"requests": {"cpu": "10m", "memory": "256Mi"}}}
STORE = {
    **SMALL,
    "extraVolumes": [{"name": "backup", "persistentVolumeClaim": {"claimName": "backup"}}],
    "extraVolumeMounts": [{"name": "backup", "mountPath": "/backup"}],
}
VALUES = {
    **STORE,
    "objectStore": {"url": "file:///backup/old"},
    "external": {"enabled": True, "type": "NodePort", "brokers": ADDRESSES},
    "operator": {"image": f"jangbu:{NEW}"},
    "clusterFile": {
        "secret": "passwords",
        "content": {
            "topics": [{"name": name, "partitions": PARTITIONS} for name in ("inside", "outside")],
            "users": [{"name": "app", "password_env": "APP"}],
            "acls": [
                {"principal": "User:app", "operations": ["read", "write"], "topic": "outside"},
                {"principal": "User:app", "operations": ["read"], "group": "ledger"},
            ],
        },
    },
}
steps = sys.argv[1:]
release = Release("streams")
kubectl = release.kubectl


@functools.cache
def ledgers():
    """Installs the release, and starts a client inside Kubernetes and one outside."""
    create_namespace("streams")
    shared = {"accessModes": ["ReadWriteMany"], "storageClassName": ""}
    claim = {**shared, "resources": {"requests": {"storage": "1Gi"}}}
    apply(
        "streams",
        volume("backup", hostPath={"path": "/srv/backup"}, **shared),
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backup"}, "spec": claim},
    )
    run(f"chown 10001 /srv/backup; {kubectl} create secret generic passwords --from-literal APP=app-password")
    release.install({**VALUES, "image": {"tag": RELEASED if "upgrade" in steps else NEW}})
    outside = release.client(",".join(f"{HOST}:{it['port']}" for it in ADDRESSES[:3]), "app", "app-password")
    return [Ledger("inside", release.client()), Ledger("outside", outside)]


def check_writes(what):
    for ledger in ledgers():
        ledger.check(what)


def install():
    ledgers()
    racks = sorted(broker["rack"] for broker in release.brokers().values())
    check("each broker has its zone as its rack", racks == ["z1", "z2", "z3"], racks)
    check("helm test produces and consumes", "100 records" in run("helm test jangbu -n streams --logs"))
    keys = run(f"{kubectl} exec jangbu-2 -- bash -c 'grep -Rl \"PRIVATE KEY\" /run/jangbu* | xargs cat'")
    check("a pod can read only its own key", keys == release.secret("node-2", "tls.key").strip())
    url = "https://jangbu.streams.svc:9600/api/v1/topics"
    status = run(f"curl -s -o /dev/null -w '%{{http_code}}' --cacert {release.ca_file()} {url}")
    check("a request without credentials is refused", status == "401", status)
    check_writes("installed")


def metadata_version():
    login = f"admin:{release.secret('admin', 'password')}"
    url = "https://jangbu.streams.svc:9600/api/v1/cluster"
    return json.loads(run(f"curl -sf -u {login} --cacert {release.ca_file()} {url}"))["metadata_version"]


def upgrade():
    ledgers()
    before = metadata_version()
    held = f"--set image.tag={NEW},holdVersion=true"
    release.upgrade(held)
    check(
        "every pod is upgraded, and the version is held",
        (release.images(), metadata_version()) == ({f"jangbu:{NEW}"}, before),
    )
    check_writes(f"upgraded from {RELEASED}")
    run("helm rollback jangbu -n streams --timeout 12m")
    check("every pod is rolled back", release.images() == {f"jangbu:{RELEASED}"})
    check_writes("rolled back")
    release.upgrade(held)
    release.cli("cluster finalize")
    check("finalizing raises the version", until("it is raised", lambda: metadata_version() > before))
    check_writes("finalized")


def rollout():
    ledgers()
    machines = {name: pod["spec"]["nodeName"] for name, pod in release.pods().items()}
    drain = "kubectl drain --force --delete-emptydir-data"
    run(f"{drain} {machines['jangbu-1']}")
    before = release.uids()
    run(f"{kubectl} rollout restart statefulset/jangbu")
    output = refused(f"{drain} --timeout 10s --pod-selector app.kubernetes.io/name=jangbu {machines['jangbu-2']}")
    check("a second drain is refused", "disruption budget" in output, output)
    run(f"kubectl uncordon {machines['jangbu-2']}")
    # Longer than the operator takes for a pod.
    time.sleep(30)
    check(
        "no second pod stops meanwhile", all(release.uids()[name] == before[name] for name in ("jangbu-2", "jangbu-3"))
    )
    check_writes("a rollout with one pod down")
    run(f"kubectl uncordon {machines['jangbu-1']}")
    release.cli("kubernetes wait")
    check("the rollout then ends", not set(release.uids().values()) & set(before.values()))
    check_writes("rolled out")


def lose_volume(target, pod):
    run(f"{target.kubectl} delete pvc data-{pod} --wait=false; {target.kubectl} delete pod {pod}")
    target.cli("kubernetes wait")
    target.cli("cluster health --wait 3m")


def lost_volume():
    ledgers()
    lose_volume(release, "jangbu-1")
    check("a broker that lost its volume keeps its id", list(release.brokers()) == [1, 2, 3])
    check_writes("a lost volume")


def scale():
    ledgers()
    release.upgrade("--set replicas=5")
    counts = {id: broker["replicas"] for id, broker in release.brokers().items()}
    check("five brokers share the replicas", len(counts) == 5 and min(counts.values()) > 0, counts)
    check_writes("scaled up")
    check("kubectl scale is refused", "helm upgrade" in refused(f"{kubectl} scale statefulset jangbu --replicas 3"))
    release.cli("topic create wide --replication-factor 4")
    output = refused(release.upgrade_command("--set replicas=3"))
    check("a size that cannot hold a topic is refused", len(release.pods()) == 5 and "topic wide" in output, output)
    release.cli("topic delete wide")
    release.upgrade("--set replicas=3")
    claims = run(f"{kubectl} get pvc -o name").split()
    check(
        "the drained brokers and their volumes are gone",
        list(release.brokers()) == [1, 2, 3] and len(claims) == 4,
        claims,
    )
    check_writes("scaled down")
    release.upgrade("--set replicas=4")
    brokers = release.brokers()
    check(
        "a pod that returns gets a new id and a share",
        list(brokers) == [1, 2, 3, 6] and brokers[6]["replicas"] > 0,
        brokers,
    )
    check_writes("scaled up again")


def restore():
    for ledger in ledgers():
        ledger.stop()
    release.cli("backup now")
    run("helm uninstall jangbu -n streams --wait")
    copy = Release("streams", "jangbu-copy")
    values = {**STORE, "objectStore": {"url": "file:///backup/new"}, "restore": {"from": "file:///backup/old"}}
    copy.install(values)
    inside, outside = ledgers()
    check("a new release has every record", inside.check_stored(copy.client()))
    check("it has the users and ACLs", outside.check_stored(copy.client(user="app", password="app-password")))
    copy.cli("topic delete outside")
    lose_volume(copy, "jangbu-copy-2")
    check("a lost volume is then refilled, not restored", "outside" not in copy.cli("topic list"))
    check("with every record", inside.check_stored(copy.client()))
    run(f"{kubectl} delete statefulset jangbu-copy --cascade=orphan")
    copy.upgrade("--set podAnnotations.changed=yes")
    check("a new StatefulSet rolls out the restored pods", inside.check_stored(copy.client()))
    pods = f"{kubectl} get pods -l app.kubernetes.io/instance=jangbu-copy -o name"
    uninstall = f'helm uninstall jangbu-copy -n streams; while [ -n "$({pods})" ]; do sleep 1; done'
    run(uninstall)
    other = {**values, "restore": {**values["restore"], "to": "2100-01-01T00:00:00Z"}}
    run(f"helm install jangbu-copy {CHART} -n streams --no-hooks -f -", json.dumps(other))
    log = f"{kubectl} logs deploy/jangbu-copy-operator"
    until("another restore is refused", lambda: "already holds a cluster" in attempt(log).stdout)
    # With a new claim, the pod could be scheduled into the zone of another pod's volume.
    emptied = run(f"{kubectl} get pvc data-jangbu-copy-1 -o jsonpath='{{.spec.volumeName}}'")
    run(f"{uninstall}; rm -r /srv/backup/old; find /srv/{emptied} -mindepth 1 -delete")
    copy.install(values)
    check(
        "a reinstallation keeps the data, without the backup and without one volume",
        inside.check_stored(copy.client()) and "outside" not in copy.cli("topic list"),
    )
    run(uninstall)


def released_chart():
    create_namespace("released")
    old = Release("released")
    old.install({**SMALL, "image": {"tag": NEW}, "storage": {"size": "10Gi"}}, INPUT / "helm")
    old.cli(f"topic create orders --partitions {PARTITIONS}")
    ledger = Ledger("orders", old.client())
    old.upgrade("")
    users = {pod["spec"]["securityContext"]["runAsUser"] for pod in old.pods().values()}
    check("an upgrade from the released chart keeps the user id", users == {10001}, users)
    before, grow = old.uids(), "--set storage.size=20Gi"
    check("a new size is refused with its steps", "--cascade=orphan" in refused(old.upgrade_command(grow)))
    size = json.dumps({"spec": {"resources": {"requests": {"storage": "20Gi"}}}})
    run(f"""for claim in $({old.kubectl} get pvc -l app.kubernetes.io/name=jangbu -o name); do
          {old.kubectl} patch "$claim" -p '{size}'
        done
        {old.kubectl} delete statefulset jangbu --cascade=orphan""")
    old.upgrade(grow)
    check("a resize restarts no pod", old.uids() == before)
    lose_volume(old, "jangbu-1")
    sizes = run(f"{old.kubectl} get pvc -o jsonpath='{{.items[*].spec.resources.requests.storage}}'")
    check("a replacement claim has the new size", sizes.split() == ["20Gi"] * 3, sizes)
    ledger.check("upgraded from the released chart, and resized")
    ledger.stop()
    run("helm uninstall jangbu -n released")


def argo_sync():
    """With ids as OpenShift assigns them: a user that the image does not know, in group 0."""
    create_namespace("synced")
    synced = Release("synced")
    values = {
        **SMALL,
        "replicas": 4,
        "podSecurityContext": {"runAsUser": 54321, "runAsGroup": None, "fsGroup": 54321},
        "ingress": {"enabled": True, "hosts": ["kafka.example.com"]},
    }
    failure = argo.sync(synced, values)
    check("a first sync succeeds", not failure, failure)
    ids = run(f"{synced.kubectl} exec jangbu-1 -- id")
    check("the brokers run as any user", "uid=54321 gid=0" in ids, ids)
    synced.cli(f"topic create orders --partitions {PARTITIONS}")
    ledger = Ledger("orders", synced.client())
    login = json.dumps({"user": "admin", "password": synced.secret("admin", "password")})
    for host, expected in ("kafka.example.com", "; Secure"), ("other.example.com", "not allowed"):
        headers = f"-H 'Host: {host}' -H 'Origin: https://{host}' -H 'Content-Type: application/json'"
        url = "https://jangbu.synced.svc:9600/api/v1/session"
        response = run(f"curl -si --cacert {synced.ca_file()} {headers} -d @- {url}", login)
        check(f"a login through {host} gets '{expected}'", expected in response, response)
    failure = argo.sync(synced, {**values, "firstOrdinal": 0})
    check("a sync that would renumber the pods is refused", "firstOrdinal" in (failure or ""), failure)
    run(f"{synced.kubectl} delete statefulset jangbu --cascade=orphan")
    failure = argo.sync(synced, {**values, "replicas": 3})
    check("no broker is dropped while the StatefulSet is missing", "replicas=4" in (failure or ""), failure)
    failure = argo.sync(synced, values) or argo.sync(synced, {**values, "replicas": 3})
    check("a later sync drains it", not failure and list(synced.brokers()) == [1, 2, 3], failure)
    ledger.check("synced")
    ledger.stop()
    run("kubectl delete namespace synced --wait=false")


def over_release(name, current, target, settings):
    """Applies what the command `current` prints over a manifest of the previous release."""
    old = (INPUT / f"{name}.yaml").read_text().replace("cpu: 500m", "cpu: 10m")
    run(f"{target.kubectl} apply -f -; {target.kubectl} rollout status deploy/jangbu-operator", old)
    target.cli("kubernetes wait")
    ledger = Ledger("orders", settings())
    claims = f"{target.kubectl} get pvc -o jsonpath='{{.items[*].metadata.uid}}'"
    before = run(claims)
    run(f"{current} | sed 's/cpu: 500m/cpu: 10m/' | {target.kubectl} apply -f -")
    run(f"{target.kubectl} rollout status deploy/jangbu-operator")
    target.cli("kubernetes wait")
    check(
        f"every pod of {name}.yaml is upgraded, and keeps its volume",
        (target.images(), run(claims)) == ({f"jangbu:{NEW}"}, before),
    )
    ledger.check(f"upgraded {name}.yaml")
    return ledger


def open_manifest():
    """The changelog's upgrade step for the manifest without authentication, which releases up to 0.5.0 have."""
    create_namespace("plain")
    plain, bootstrap = Release("plain"), "jangbu.plain.svc:9092"

    def settings():
        run(f"jangbu topic create orders --partitions {PARTITIONS} --brokers {bootstrap}")
        return {"bootstrap.servers": bootstrap}

    values = "firstOrdinal=0,placement=hosts,networkPolicy=false,scaleGuard=false,security.enabled=false"
    current = f"helm template jangbu {CHART} -n plain --no-hooks --set {values}"
    over_release("kubernetes", current, plain, settings).stop()
    run("kubectl delete namespace plain --wait=false")


def manifest():
    create_namespace("secure")
    secure, hosts = Release("secure"), [f"jangbu-{node}.jangbu-nodes.secure.svc" for node in (1, 2, 3)]
    run(f"jangbu init --secure /srv/secure --nodes {','.join(hosts)}")
    store = (
        f"{secure.kubectl} create secret generic jangbu-$node --from-file /srv/secure/$node --dry-run=client -o json"
    )
    store = f"for node in node-{{1,2,3}}; do {store} | {secure.kubectl} apply -f -; done"
    run(store)

    def settings():
        run(f"JANGBU_CLUSTERS=/srv/secure/clusters.toml jangbu topic create orders --partitions {PARTITIONS}")
        password = Path("/srv/secure/admin.password").read_text().strip()
        return secure.client(",".join(f"{host}:9092" for host in hosts), password=password, ca="ca.pem")

    ledger = over_release("kubernetes-secure", f"cat {SOURCE}/packaging/kubernetes.yaml", secure, settings)
    before = secure.uids()
    run(f"jangbu cert renew /srv/secure --host renewed.example; {store}")
    renewed = f"curl -sf --cacert /srv/secure/ca.pem --connect-to ::{hosts[1]} https://renewed.example:9600/healthz"
    until("the certificate is renewed", lambda: succeeds(renewed))
    check("a renewed certificate needs no restart", secure.uids() == before)
    ledger.stop()
    run("kubectl delete namespace secure --wait=false")


STEPS = [install, upgrade, rollout, lost_volume, scale, restore, released_chart, argo_sync, open_manifest, manifest]
DIAGNOSIS = """kubectl get pods,pvc -A -o wide; kubectl get events -A --sort-by .lastTimestamp | tail -n 25
    kubectl get pods -A --no-headers | while read -r namespace pod _; do
      echo "== $pod"; kubectl -n "$namespace" logs "$pod" --all-containers --tail 12 | cut -c 1-300
    done"""


def test():
    known = {step.__name__: step for step in STEPS}
    steps[:] = steps or known
    assert set(steps) <= set(known), f"the steps are {list(known)}"
    install_package()
    control_plane.start()
    for name in steps:
        began = time.monotonic()
        known[name]()
        print(f"{name} took {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main(test, DIAGNOSIS)
