#!/bin/sh
# QEMU accepts a migration during a backup job, and fails it at the end without a reason.
#
# Seen with QEMU 7.2.22 (Debian 12). A program that saves a halted guest may copy its disk with `blockdev-backup` and
# its memory with `migrate` at the same time. That works if the disk is done first. Otherwise, the migration ends as
# "failed", and `query-migrate` has no `error-desc`. Only QEMU's stderr says that `bdrv_inactivate_all()` has failed.
#
# Expected here: "failed" without a reason during the backup, and "completed" after it.
set -eu

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
qemu=qemu-system-x86=1:7.2+dfsg-7+deb12u18+b3
missing=$(apt-get install --simulate --no-install-recommends "$qemu" | awk '$1 == "Inst" && $2 ~ /^lib/ { print $2 }')
apt-get download --quiet=2 --option APT::Sandbox::User=root "$qemu" "qemu-system-common=${qemu#*=}" $missing
for package in *.deb; do dpkg-deb --extract "$package" .; done
export LD_LIBRARY_PATH="$folder/usr/lib/x86_64-linux-gnu:$folder/lib/x86_64-linux-gnu"
export QEMU_MODULE_DIR="$folder/usr/lib/x86_64-linux-gnu/qemu"
head -c 64M /dev/urandom > disk
truncate --size 64M copy
truncate --size 64K bios

cat > save.py <<'PROGRAM'
import json
import subprocess

command = "usr/bin/qemu-system-x86_64 -machine q35 -bios bios -nodefaults -display none -S -qmp stdio".split()
command += ["-global", "apic.vapic=off", "-device", "virtio-blk-pci,drive=disk"]
for name in ("disk", "copy"):
    command += ["-blockdev", f"driver=raw,node-name={name},file.driver=file,file.filename={name}"]

def execute(name, **arguments):
    print(json.dumps({"execute": name, "arguments": arguments}), file=qemu.stdin, flush=True)
    return next(answer for answer in map(json.loads, qemu.stdout) if "event" not in answer)["return"]

for when, speed in (("during", 1000), ("after", 0)):
    qemu = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    try:
        qemu.stdout.readline()
        execute("qmp_capabilities")
        execute("blockdev-backup", device="disk", target="copy", sync="full", speed=speed, **{"job-id": "backup"})
        while when == "after" and execute("query-jobs"):
            pass
        execute("migrate", uri="exec:cat > state")
        while (state := execute("query-migrate"))["status"] not in ("completed", "failed"):
            pass
        print(f"{when} the backup: {state['status']}, reason: {state.get('error-desc')}")
    finally:
        qemu.kill()
        qemu.wait()
PROGRAM

python3 save.py | tee seen.txt
cat > expected.txt <<'LINES'
during the backup: failed, reason: None
after the backup: completed, reason: None
LINES
cmp seen.txt expected.txt || { echo "changed" >&2; exit 1; }
