"""The Debian package under systemd."""

import json
from pathlib import Path

from machine import check, install_package, main, refused, run, succeeds, until

CONFIG = Path("/etc/jangbu/jangbu.toml")


def unit(name):
    return run(f"systemctl show jangbu --value -p {name}")


def messages(priority):
    lines = run(f"journalctl --sync; journalctl -u jangbu -o json -p {priority}..{priority}").splitlines()
    entries = [json.loads(line) for line in lines]
    return [entry["MESSAGE"] for entry in entries if entry.get("_TRANSPORT") == "stdout"]


def read():
    return run("jangbu consume greetings --from-beginning --brokers 127.0.0.1:9092")


def bad_configs(good):
    for setting, reason in [
        ("memroy = 1", "did you mean `memory`"),
        ("http_tls = true", "--http-tls needs --tls-cert"),
        ('tls_cert = "/etc/jangbu/missing.pem"', "missing.pem"),
        ("node = 7", "belongs to node 1"),
        ('object_store = "file:///usr/backup"', "/usr/backup"),
    ]:
        CONFIG.write_text(f"{setting}\n{good}")
        refused("systemctl reset-failed jangbu; systemctl restart jangbu")
        state = [unit(name) for name in ("ActiveState", "NRestarts", "StatusText")]
        check(
            f"`{setting}` leaves the unit failed with the reason",
            state[:2] == ["failed", "0"] and reason in state[2],
            state,
        )
        assert any(reason in message for message in messages("err")), messages("err")


def test():
    install_package()
    good = CONFIG.read_text()
    backed_up = f'object_store = "file:///var/lib/jangbu-backup"\n{good}'
    run("mkdir -p /etc/systemd/system/jangbu.service.d")
    Path("/etc/systemd/system/jangbu.service.d/backup.conf").write_text("[Service]\nStateDirectory=jangbu-backup\n")
    CONFIG.write_text(good)
    refused("jangbu probe --http 127.0.0.1:9600")
    run("systemctl daemon-reload; systemctl enable --now jangbu")
    run(f"jangbu probe replicas --config {CONFIG}; echo hello | jangbu produce greetings --brokers 127.0.0.1:9092")
    check("the unit starts, and passes its probe", read() == "hello")

    run("systemctl kill --signal KILL jangbu")
    until("it is back", lambda: unit("NRestarts") == "1" and unit("ActiveState") == "active")
    check("a killed node is restarted", read() == "hello")
    CONFIG.write_text(f"idle_ms = 5\n{good}")
    run("systemctl reload jangbu")
    until("it warns", lambda: any("only after a restart" in message for message in messages("warning")))
    information = messages("info")
    check(
        "the journal has priorities",
        any(" INFO " in it for it in information) and not any(" WARN " in it for it in information),
    )
    bad_configs(good)

    CONFIG.write_text(backed_up)
    run(
        "systemctl reset-failed jangbu; systemctl restart jangbu; jangbu backup now --brokers 127.0.0.1:9092; systemctl stop jangbu"
    )
    run("find /var/lib/jangbu -mindepth 1 -delete")
    store = "file:///var/lib/jangbu-backup"
    run(f"umask 077; jangbu restore --from {store} --object-store {store} --data /var/lib/jangbu")
    check(
        "root's restore belongs to the service", run("find /var/lib/jangbu /var/lib/jangbu-backup ! -user jangbu") == ""
    )
    run("systemctl start jangbu; jangbu backup now --brokers 127.0.0.1:9092")
    check("the service starts on it", read() == "hello")

    run("systemctl stop jangbu; jangbu init --secure /srv/secure --node-dir /etc/jangbu")
    run("cp -P /srv/secure/node-1/* /etc/jangbu; systemctl start jangbu")
    check("the probe reaches a secured node", succeeds(f"jangbu probe --config {CONFIG}"))
    run("dpkg --purge jangbu")
    check("a purge disables the unit", run("find /etc/systemd/system -name jangbu.service") == "")


main(test, "journalctl -u jangbu -n 40")
