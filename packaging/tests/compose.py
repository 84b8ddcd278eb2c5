"""packaging/compose.yaml on Podman."""

import os
import resource
from pathlib import Path

from machine import SOURCE, build_image, check, install_package, main, run, succeeds, until

COMPOSE = f"docker-compose -f {SOURCE}/packaging/compose.yaml -f /srv/limits.yaml"
BROKERS = "--brokers 127.0.0.1:9092,127.0.0.1:9192,127.0.0.1:9292"
NODES = (1, 2, 3)


def is_healthy(node):
    return succeeds(f"podman healthcheck run jangbu-jangbu-{node}-1")


def test():
    install_package()
    build_image("docker.io/library/jangbu")
    # Without CAP_SYS_RESOURCE, a container cannot raise these.
    files, processes = (resource.getrlimit(it)[1] for it in (resource.RLIMIT_NOFILE, resource.RLIMIT_NPROC))
    limits = f"{{ulimits: {{nofile: {min(files, 65536)}, nproc: {processes}}}}}"
    Path("/srv/limits.yaml").write_text("services:\n" + "".join(f"  jangbu-{node}: {limits}\n" for node in NODES))
    os.environ["DOCKER_HOST"] = "unix:///run/podman/podman.sock"
    run(f"systemctl start podman.socket; {COMPOSE} up --detach")
    # Podman cannot start its resolver from the socket's service here.
    run("""systemd-run --service-type=forking /usr/lib/podman/aardvark-dns -p 53 \\
        --config "$(find /run -type d -name aardvark-dns)" run""")
    until("all are healthy", lambda: all(map(is_healthy, NODES)), 120)
    run(f"jangbu topic create orders --partitions 6 {BROKERS}")
    for node in NODES:
        run(f"jangbu cluster health --wait 90s {BROKERS}; {COMPOSE} stop jangbu-{node}")
        run(f"seq {node}0 {node}9 | jangbu produce orders {BROKERS}; {COMPOSE} start jangbu-{node}")
        until(f"node {node} is healthy", lambda node=node: is_healthy(node), 120)
    read = run(f"jangbu consume orders --from-beginning {BROKERS} | sort -n")
    check("the host reads what it wrote during the restarts", read == run("seq 10 39"), read)
    run(f"{COMPOSE} stop; {COMPOSE} start jangbu-1")
    until("node 1 runs", lambda: succeeds("podman exec jangbu-jangbu-1-1 jangbu probe live"), 60)
    check("a node without its cluster fails the health check", not is_healthy(1))


main(test, f"{COMPOSE} logs --tail 20; podman ps -a")
