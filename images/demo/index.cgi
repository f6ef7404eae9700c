#!/bin/busybox sh
# shellcheck shell=bash # The shell of BusyBox has the features of bash that this script uses.
start=$EPOCHREALTIME
read -r up _ </proc/uptime
read -r name </proc/sys/kernel/hostname

# `/?slow=db` asks the VM db for `/?slow=`, which takes two seconds. Like most programs, these pages have no tracing.
case $QUERY_STRING in
slow=*[!a-z0-9-]*) ;;
slow=*)
	if [ "$QUERY_STRING" = slow= ]; then sleep 2; else wget -q -O /dev/null "http://${QUERY_STRING#slow=}/?slow="; fi
	printf 'Content-Type: text/html; charset=utf-8\r\n\r\n<!doctype html><h1>%s</h1>\n' "$name"
	exit 0
	;;
esac

# Each other request is a span: in its caller's trace, or else the first one in the trace of the boot, or else in its own.
read -r trace </proc/sys/kernel/random/uuid
read -r span </proc/sys/kernel/random/uuid
read -r boot </proc/sys/kernel/random/boot_id
trace=${trace//-/} span=${span//-/} parent='' context=$HTTP_TRACEPARENT
span=${span:16}
if [ -z "$context" ] && [ ! -e "/tmp/served-$boot" ]; then
	: >"/tmp/served-$boot"
	read -r context 2>/dev/null </sys/firmware/qemu_fw_cfg/by_name/opt/org.blixard/traceparent/raw
fi
case $context in
*[!0-9a-f-]*) ;;
00-????????????????????????????????-????????????????-??) trace=${context:3:32} parent=${context:36:16} ;;
esac

# A bad version passes its health checks, and fails half of the other requests.
read -r cmdline </proc/cmdline
status={} head=
case "$HTTP_USER_AGENT $cmdline $span" in
blixard-health-check*) ;;
*" blixard.workload=errors"*[0-7])
	status='{"code": 2, "message": "the price is missing"}'
	head='Status: 500 Internal Server Error\r\n'
	;;
esac

page="<!doctype html><title>$name</title><h1>$name</h1><p>A Blixard demo guest, up for $up seconds.</p>"
# `/?db` adds the page of the VM db, as an application would ask its database.
case $QUERY_STRING in
"" | *[!a-z0-9-]*) ;;
*) page="$page
$(wget -q -O - --header "traceparent: 00-$trace-$span-01" "http://$QUERY_STRING/" | sed 's/.*<h1>/<h1>/')" ;;
esac
end=$EPOCHREALTIME
# The answer goes out in one piece. If the machine dies, a proxy can repeat a request only while its answer has not begun.
printf '%bContent-Type: text/html; charset=utf-8\r\nContent-Length: %d\r\n\r\n%s\n' "$head" $((${#page} + 1)) "$page"

# Health checks would bury the traces of real requests.
[ -z "$parent" ] && [ "$HTTP_USER_AGENT" = blixard-health-check ] && exit 0

# OTLP needs no SDK, no network and no credentials. The node adds which VM this is.
wget -q -O /dev/null --header 'Content-Type: application/json' --post-data '{"resourceSpans": [{
	"resource": {"attributes": [{"key": "service.name", "value": {"stringValue": "demo"}}]},
	"scopeSpans": [{"scope": {"name": "index.cgi"}, "spans": [{
		"traceId": "'"$trace"'", "spanId": "'"$span"'", "parentSpanId": "'"$parent"'", "name": "GET /", "kind": 2,
		"status": '"$status"',
		"startTimeUnixNano": "'"${start/./}"'000", "endTimeUnixNano": "'"${end/./}"'000"
	}]}]
}]}' http://127.0.0.1:4318/v1/traces </dev/null >/dev/null 2>&1 &
