#!/bin/sh
# A certificate authority in Go loses parts of the subject that a request contains.
#
# Seen with Go 1.19.8 (Debian 12) and 1.26.8. It is natural to write `Subject: request.Subject` in the template of a new
# certificate. But `pkix.Name` is written from its nine fields only. The e-mail address, the user id and the domain
# components of the request are missing in the certificate, and two organizational units become one name with two parts.
# So servers that compare subjects, as databases do for client certificates, do not know the client. There is no error,
# and printing `request.Subject` shows all parts. `RawSubject: request.RawSubject` copies the subject as it is.
#
# Expected here: the whole subject with RawSubject, "OU=b+OU=a,O=shop" and nothing else with Subject.
set -eu

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download --quiet=2 --option APT::Sandbox::User=root golang-1.19-go=1.19.8-2 golang-1.19-src=1.19.8-2
for package in *.deb; do dpkg-deb --extract "$package" debian; done
export GOROOT="$folder/debian/usr/lib/go-1.19" GOCACHE="$folder/cache"
export PATH="$GOROOT/bin:$PATH"

cat > main.go <<'PROGRAM'
package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"io"
	"math/big"
	"os"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	block, _ := pem.Decode(must(io.ReadAll(os.Stdin)))
	request := must(x509.ParseCertificateRequest(block.Bytes))
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	if os.Args[1] == "RawSubject" {
		template.RawSubject = request.RawSubject
	} else {
		template.Subject = request.Subject
	}
	authority := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	certificate := must(x509.CreateCertificate(rand.Reader, template, &x509.Certificate{}, request.PublicKey, authority))
	pem.Encode(os.Stdout, &pem.Block{Type: "CERTIFICATE", Bytes: certificate})
}
PROGRAM
go mod init example.com/authority 2> /dev/null

openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out request.pem \
  -subj "/DC=example/O=shop/OU=a/OU=b/UID=worker/emailAddress=worker@example.com" 2> /dev/null
for field in RawSubject Subject; do
  go run . "$field" < request.pem > certificate.pem
  echo "$field: $(openssl x509 -in certificate.pem -noout -subject -nameopt RFC2253)"
done | tee seen.txt
cat > expected.txt <<'LINES'
RawSubject: subject=emailAddress=worker@example.com,UID=worker,OU=b,OU=a,O=shop,DC=example
Subject: subject=OU=b+OU=a,O=shop
LINES
cmp seen.txt expected.txt || { echo "changed" >&2; exit 1; }
