#!/bin/sh
# `journalctl --follow` never shows the entries of a file that is created while it prints older ones.
#
# Seen with systemd 252.39 (Debian 12). journalctl looks for new files when it has caught up, and then continues after
# the last entry that it has printed. journald creates a file for the first entry of each user, so a slow reader loses
# that entry if another one follows it.
#
# Expected here: the reader that follows lacks the entry "user", which a later journalctl shows.
set -eu

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download --quiet=2 --option APT::Sandbox::User=root systemd=252.39-1~deb12u2 \
  systemd-journal-remote=252.39-1~deb12u2 libsystemd-shared=252.39-1~deb12u2 libmicrohttpd12=0.9.75-6
for package in *.deb; do dpkg-deb --extract "$package" .; done
libraries=$(dirname "$folder"/usr/lib/*/libmicrohttpd.so.12)
export LD_LIBRARY_PATH="$libraries:$libraries/systemd"

cat > follow.py <<'PROGRAM'
import itertools, os, subprocess

seconds = itertools.count(1)
def write(file, *messages):
    entries = "".join(
        f"__REALTIME_TIMESTAMP={1798077340 + second}000000\n__MONOTONIC_TIMESTAMP={second}000000\n"
        f"_BOOT_ID={'0' * 31}1\nMESSAGE={message}\n\n" for message, second in zip(messages, seconds))
    subprocess.run(["lib/systemd/systemd-journal-remote", "--output", f"logs/{file}.journal", "-"],
                   input=entries, text=True, check=True, stderr=subprocess.DEVNULL)

os.mkdir("logs")
write("system", *["old " * 250] * 300)
command = ["bin/journalctl", "--directory", "logs", "--output", "cat"]
reader = subprocess.Popen([*command, "--follow", "--no-tail"], stdout=subprocess.PIPE, text=True)
try:
    # The old entries do not fit into the pipe, so journalctl waits among them.
    reader.stdout.readline()
    write("user-1000", "user")
    write("system", "system")
    news = (line.strip() for line in reader.stdout if not line.startswith("old"))
    first = next(news)
    write("user-1000", "again")
    print("follows:", first, next(news))
finally:
    reader.kill()
print("later:", *subprocess.check_output(command, text=True).split()[-3:])
PROGRAM

python3 follow.py | tee seen.txt
printf 'follows: system again\nlater: user system again\n' | cmp seen.txt - || { echo "changed" >&2; exit 1; }
