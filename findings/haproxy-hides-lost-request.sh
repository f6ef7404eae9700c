#!/bin/sh
# A server closes two connections without an answer, and HAProxy's log has only one of these requests.
#
# Seen with HAProxy 2.6.12 (Debian 12). If it is the first request on the client's connection, the client gets the status
# 502, and the log has a line. For any later request, HAProxy assumes that an idle connection has just ended. It closes
# the client's connection so that the client tries again, and logs nothing. It does so even if its own connection to the
# server was new. So error rates from the log miss the panics of an application whose clients keep their connections.
# No setting changes that: see `abort_keep_alive` in its `src/http_ana.c`.
#
# Expected here: the server gets three requests, and the log has two.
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

class Application(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        print("server:", self.path)
        if self.path == "/good":
            self.wfile.write(b"HTTP/1.1 204 OK\r\nConnection: close\r\n\r\n")

server = http.server.HTTPServer(("127.0.0.1", 0), Application)
threading.Thread(target=server.serve_forever, daemon=True).start()
front = socket.create_server(("127.0.0.1", 0))
with open("haproxy.cfg", "w") as file:
    file.write(f"""listen web
  mode http
  timeout client 1m
  timeout server 1m
  timeout connect 1m
  log stdout format raw local0
  log-format "log: %HP %ST"
  bind fd@{front.fileno()}
  server one 127.0.0.1:{server.server_port}
""")
proxy = subprocess.Popen(["usr/sbin/haproxy", "-f", "haproxy.cfg"], pass_fds=[front.fileno()], stdout=subprocess.PIPE,
                         stderr=subprocess.DEVNULL, text=True)
for paths in [["/first"], ["/good", "/later"]]:
    client = http.client.HTTPConnection(*front.getsockname())
    for path in paths:
        try:
            client.request("GET", path)
            client.getresponse().read()
        except ConnectionError:
            print("client: no answer to", path)
    client.close()
# With SIGUSR1, it finishes its work first.
proxy.send_signal(10)
print("".join(sorted(line for line in proxy.stdout if line.startswith("log:"))), end="")
PROGRAM

python3 ask.py | tee seen.txt
cat > expected.txt <<'LINES'
server: /first
server: /good
server: /later
client: no answer to /later
log: /first 502
log: /good 204
LINES
cmp seen.txt expected.txt || { echo "changed" >&2; exit 1; }
