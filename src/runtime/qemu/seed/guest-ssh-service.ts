/**
 * The guest's part of `vm ssh`: a shell script that cloud-init starts at every boot. It connects each
 * `org.blixard.ssh.N` port of the virtio-serial bus to the guest's own sshd, one connection after the other. So ssh
 * works without a network, with the guest's own users, keys and settings. `guest-ssh.ts` is the host's part.
 *
 *   host   hello…                 repeated until the guest answers
 *   guest  blixard-ssh 1 user=NAME [command-bytes=LIMIT] TYPE=KEY…
 *   host   ssh                    then both sides use the SSH protocol
 *   guest  blixard-ssh-closed     sshd has ended
 *
 * The scripts are plain POSIX sh, so they need neither bash nor Python.
 */

/** The guest's sshd has ended. Later data on this port belongs to another connection. */
export const SSH_CLOSED = "\r\nblixard-ssh-closed\r\n";

/**
 * Serves the ports. The script before it defines two functions: `describe` prints the user and host keys of the
 * greeting, and `serve_ssh` runs the server. The demo image contains this script too.
 */
export const sshPortsScript = String.raw`# Opening the port again drops what is left of the last connection.
serve() {
	exec 3<>"/dev/$1" || return
	while read -r line <&3; do
		case $line in
		hello*) printf '\r\nblixard-ssh 1 %s\r\n' "$(describe)" >&3 ;;
		ssh)
			serve_ssh <&3 >&3 2>/dev/null 3>&-
			printf '\r\nblixard-ssh-closed\r\n' >&3
			return
			;;
		esac
	done
}

for file in /sys/class/virtio-ports/*/name; do
	read -r name <"$file" 2>/dev/null || continue
	port=$(basename "$(dirname "$file")")
	case $name in
	org.blixard.ssh.*) while :; do (serve "$port") || sleep 1; done & ;;
	esac
done
wait
`;

export const sshServiceScript = String.raw`# Blixard: serves ssh through the VM's own channel, for "blixard vm ssh". It opens no port in the network.
# Alpine's package with support for PAM has a program of its own, which its service prefers.
sshd=$(command -v sshd.pam || command -v sshd || echo /usr/sbin/sshd)
[ -x "$sshd" ] || exit 0
modprobe virtio_console 2>/dev/null
mkdir -p /run/blixard
cat >/run/blixard/ssh-service <<'END'
sshd=$1

# The first user who may log in with a key, and the keys that prove this host.
describe() {
	user=root
	while IFS=: read -r name _ uid _ _ home _; do
		[ "$uid" -ge 1000 ] && [ "$uid" -lt 60000 ] && [ -s "$home/.ssh/authorized_keys" ] || continue
		user=$name
		break
	done </etc/passwd
	printf 'user=%s' "$user"
	for file in /etc/ssh/ssh_host_*_key.pub; do
		read -r type key _ <"$file" && printf ' %s=%s' "$type" "$key"
	done
}

serve_ssh() {
	mkdir -p -m 755 /run/sshd
	# sshd looks up a name several times. The name servers may be those of the machine's former network.
	RES_OPTIONS='timeout:1 attempts:1' "$sshd" -i
}

until ls /etc/ssh/ssh_host_*_key.pub >/dev/null 2>&1; do sleep 1; done
${sshPortsScript}END
if [ -d /run/systemd/system ]; then
	# Users may log in from then on. cloud-init 24.3 has renamed the first service.
	systemd-run --quiet --no-block --unit=blixard-ssh --description='SSH through the channel of Blixard' \
		--property=After=cloud-init.service --property=After=cloud-init-network.service \
		--property=After=systemd-user-sessions.service \
		/bin/sh /run/blixard/ssh-service "$sshd"
else
	# cloud-init runs this script before it creates the users, and ends after that.
	setsid sh -c "while [ -d /proc/$PPID ]; do sleep 1; done; exec sh /run/blixard/ssh-service $sshd" \
		</dev/null >/dev/null 2>&1 &
fi
`;
