#!/bin/sh
# HAProxy opens a connection for each request to a server from `add server`, but not to the same server from its file.
#
# Seen with HAProxy 2.6.12 (Debian 12). The manual gives defaults for `pool-max-conn` and `pool-purge-delay`. A server
# that is added through the runtime socket keeps no idle connection unless the command names both.
#
# Expected here: ten requests need one connection, ten, and one.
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
import http.client, http.server, socket, subprocess, threading

clients = set()
class Application(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_GET(self):
        clients.add(self)
        self.wfile.write(b"HTTP/1.1 204 OK\r\n\r\n")

server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Application)
server.handle_error = lambda *_: None
threading.Thread(target=server.serve_forever, daemon=True).start()
address = f"127.0.0.1:{server.server_port}"
front, admin = socket.create_server(("127.0.0.1", 0)), socket.create_server("admin", family=socket.AF_UNIX)
with open("haproxy.cfg", "w") as file:
    file.write(f"""global
  nbthread 1
  stats socket fd@{admin.fileno()} level admin
listen web
  mode http
  balance roundrobin
  bind fd@{front.fileno()}
  server file {address}
""")
proxy = subprocess.Popen(["usr/sbin/haproxy", "-f", "haproxy.cfg"], pass_fds=[front.fileno(), admin.fileno()],
                         stderr=subprocess.DEVNULL)
def tell(command):
    with socket.socket(socket.AF_UNIX) as line:
        line.connect("admin")
        line.sendall(f"{command}\n".encode())
        line.makefile().read()
try:
    tell(f"add server web/added {address}; add server web/explicit {address} pool-max-conn -1 pool-purge-delay 5s")
    for name in ["file", "added", "explicit"]:
        tell(f"enable server web/{name}")
        clients.clear()
        client = http.client.HTTPConnection(*front.getsockname())
        for _ in range(10):
            client.request("GET", "/")
            client.getresponse().read()
        print(name, len(clients))
        tell(f"disable server web/{name}")
finally:
    proxy.kill()
PROGRAM

python3 ask.py | tee seen.txt
printf 'file 1\nadded 10\nexplicit 1\n' | cmp seen.txt - || { echo "changed" >&2; exit 1; }
