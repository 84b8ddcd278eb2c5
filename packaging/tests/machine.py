"""What the tests share inside the machine of scripts/test-deploy: commands, checks and the image."""

import os
import subprocess
import sys
import time
from pathlib import Path

SOURCE = Path("/opt/source")
INPUT = Path("/opt/input")
BASE = "docker.io/library/debian:bookworm-slim"
# Finds the libraries of a binary that links a prebuilt RocksDB.
INSTALL_LIBRARIES = "echo /usr/local/lib/jangbu >/etc/ld.so.conf.d/00-jangbu.conf && ldconfig"

if not (INPUT / "jangbu.deb").exists():
    sys.exit("error: this changes the whole system; run it through scripts/test-deploy")


def attempt(script, stdin="", timeout=900):
    command = ["bash", "-eo", "pipefail", "-c", script]
    return subprocess.run(
        command, input=stdin, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout
    )


def run(script, stdin="", timeout=900):
    done = attempt(script, stdin, timeout)
    assert done.returncode == 0, f"{script}\n{done.stdout}"
    return done.stdout.strip()


def refused(script):
    """The output of a command that must fail."""
    done = attempt(script)
    assert done.returncode != 0, f"it succeeded: {script}\n{done.stdout}"
    return done.stdout


def check(what, passed, detail=""):
    assert passed, f"{what}\n{detail}"
    print("ok", what)


def until(what, condition, seconds=400):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.5)
    return result


def succeeds(script):
    return attempt(script).returncode == 0


def install_package():
    run(f"cp -r {INPUT}/lib /usr/local/lib/jangbu && {INSTALL_LIBRARIES} && dpkg -i {INPUT}/jangbu.deb")


def build_image(tag, binary=None):
    """Builds packaging/Containerfile with the package's files in place of its first stage."""
    if not succeeds(f"podman image exists {BASE}"):
        Path("/etc/containers/containers.conf").write_text(
            '[containers]\ndefault_ulimits = []\n[engine]\ncgroup_manager = "cgroupfs"\n'
        )
        run(f"""mkdir /srv/base /srv/empty; tar -C /srv/base -xf /srv/base.tar; rm /srv/base/etc/resolv.conf
            cp -r {INPUT}/lib /srv/base/usr/local/lib/jangbu; chroot /srv/base sh -ec '{INSTALL_LIBRARIES}'
            tar -C /srv/base -c . | podman import --change ENV=PATH=/usr/sbin:/usr/bin - {BASE}""")
    run(f"""rm -rf /srv/stage; dpkg-deb -x {INPUT}/jangbu.deb /srv/stage
        install -D /etc/ssl/certs/ca-certificates.crt /srv/stage/etc/ssl/certs/ca-certificates.crt
        {f"install {binary} /srv/stage/usr/bin/jangbu" if binary else ""}
        podman build -q --pull-never --network none -f {SOURCE}/packaging/Containerfile \\
          --build-context build=/srv/stage -t {tag} /srv/empty""")


def main(test, diagnosis):
    try:
        test()
    except (AssertionError, subprocess.TimeoutExpired) as error:
        print("FAIL", error)
        print(attempt(f"set +e; {diagnosis}").stdout[-30000:])
        # Threads of a client may still run.
        os._exit(1)
