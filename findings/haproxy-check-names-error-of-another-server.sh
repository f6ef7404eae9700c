#!/bin/sh
# HAProxy says "Connection refused" about a server that accepts every connection, if another server refuses them.
#
# Seen with HAProxy 2.6.12 (Debian 12). When the TLS handshake of a health check fails, HAProxy adds the last error of its
# thread to the description. That error can come from the check of another server. The status, L6RSP, is right.
#
# Expected here: "L6RSP SSL handshake failure (Connection refused)" for a server that answers in plain HTTP.
set -eu

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download --quiet=2 --option APT::Sandbox::User=root 'haproxy=2.6.12-*' 'liblua5.3-0=5.3.6-*' \
  'libopentracing-c-wrapper0=1.1.3-*' 'libopentracing1=1.6.0-*'
for package in *.deb; do dpkg-deb --extract "$package" .; done
LD_LIBRARY_PATH=$(dirname "$folder"/usr/lib/*/liblua5.3.so.0)
export LD_LIBRARY_PATH

cat > ask.py <<'PROGRAM'
import contextlib, csv, socket, subprocess, threading, time

plain, closed = socket.create_server(("127.0.0.1", 0), backlog=1000), socket.socket()
closed.bind(("127.0.0.1", 0))
def serve():
    while True:
        with contextlib.suppress(ConnectionError), plain.accept()[0] as client:
            client.recv(4096)
            client.send(b"HTTP/1.1 400 Bad Request\r\n\r\n")
threading.Thread(target=serve, daemon=True).start()

admin = socket.create_server("admin", family=socket.AF_UNIX)
with open("haproxy.cfg", "w") as file:
    file.write(f"""global
  nbthread 1
  stats socket fd@{admin.fileno()}
backend web
  option httpchk
  server-template plain 20 127.0.0.1:{plain.getsockname()[1]} check inter 50ms ssl verify none
  server-template closed 20 127.0.0.1:{closed.getsockname()[1]} check inter 20ms
""")
proxy = subprocess.Popen(["usr/sbin/haproxy", "-f", "haproxy.cfg"], pass_fds=[admin.fileno()], stderr=subprocess.DEVNULL)
try:
    for _ in range(600):
        with socket.socket(socket.AF_UNIX) as line:
            line.connect("admin")
            line.sendall(b"show stat\n")
            rows = list(csv.DictReader(line.makefile()))
        wrong = [row for row in rows if row["svname"].startswith("plain") and "refused" in row["last_chk"]]
        if wrong:
            print(wrong[0]["check_status"], wrong[0]["last_chk"])
            break
        time.sleep(0.1)
finally:
    proxy.kill()
PROGRAM

python3 ask.py | tee seen.txt
echo 'L6RSP SSL handshake failure (Connection refused)' | cmp seen.txt - || { echo "changed" >&2; exit 1; }
