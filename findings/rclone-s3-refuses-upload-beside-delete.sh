#!/bin/sh
# rclone's S3 server sometimes answers a valid upload with 500 while another client deletes a different object.
#
# Version: rclone 1.73.3 from conda-forge. Needs micromamba and Python 3.
# A delete also removes the folder that it has emptied, and an upload into that folder then finds none. Lock files of
# backup programs come and go in this way. The server keeps running, and a repeated upload succeeds.
# Seen: "an upload got 500, and its repetition 200", for about one in a thousand uploads.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --root-prefix "$folder/root" --prefix "$folder/env" --channel conda-forge rclone=1.73.3
mkdir -p data/bucket
python3 - <<'END'
import http.client, re, subprocess, threading

server = subprocess.Popen(["env/bin/rclone", "serve", "s3", "data", "--addr=127.0.0.1:0"], stderr=subprocess.PIPE, text=True)
port = next(int(found[1]) for line in server.stderr if (found := re.search(r"127\.0\.0\.1:(\d+)", line)))
threading.Thread(target=server.stderr.read, daemon=True).start()
refused = []

def send(connection, method, key):
    connection.request(method, "/bucket/" + key, b"x" if method == "PUT" else None)
    reply = connection.getresponse()
    reply.read()
    return reply.status

def lock_and_unlock(client):
    connection = http.client.HTTPConnection("127.0.0.1", port)
    for number in range(20000):
        key = f"locks/{client}-{number}"
        if send(connection, "PUT", key) == 500:
            refused.append(key)
        if refused:
            return
        send(connection, "DELETE", key)

try:
    connection = http.client.HTTPConnection("127.0.0.1", port)
    assert send(connection, "PUT", "config") == 200
    clients = [threading.Thread(target=lock_and_unlock, args=[name]) for name in "ab"]
    for client in clients:
        client.start()
    for client in clients:
        client.join()
    assert refused, "no upload got 500"
    assert send(connection, "PUT", refused[0]) == 200
    print("an upload got 500, and its repetition 200")
finally:
    server.terminate()
END
