/**
 * Gives guests without cloud-init their host name, the SSH keys for root, and Blixard's own services. systemd 256 and
 * newer reads units from the machine's firmware tables. This unit runs a script on the disk for cloud-init, at every
 * boot. Guests with cloud-init ignore both.
 */
import { quoteForShell, quoteWordsForShell } from "#base/shell-words.ts";

/** Name of the script on the disk. */
export const SETTINGS_SCRIPT = "settings";

const SERVICE = "blixard-settings.service";
const FOLDER = "/run/blixard/seed";

const UNIT = `[Unit]
Description=Settings from Blixard
ConditionPathExists=!/usr/bin/cloud-init
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStartPre=/bin/sh -c 'mkdir -p ${FOLDER} && mount -o ro LABEL=cidata ${FOLDER}'
ExecStart=/bin/sh ${FOLDER}/${SETTINGS_SCRIPT} /proc/sys/kernel/hostname /root
ExecStart=/bin/sh ${FOLDER}/vendor-data
`;

const CREDENTIALS = {
  [`systemd.extra-unit.${SERVICE}`]: UNIT,
  "systemd.unit-dropin.multi-user.target": `[Unit]\nWants=${SERVICE}\n`,
};

/** Strings for the SMBIOS table of type 11. They contain no secrets: everybody on the host can read them. */
export const settingsServiceStrings: readonly string[] = Object.entries(CREDENTIALS).map(
  ([name, value]) => `io.systemd.credential.binary:${name}=${Buffer.from(value).toString("base64")}`,
);

/** Arguments of the script: the file for the host name, and the home folder of root. Keys in the image stay valid. */
export function settingsScript(hostname: string, sshKeys: readonly string[]): string {
  return `echo ${quoteForShell(hostname)} >"$1"
umask 077
for key in ${quoteWordsForShell(sshKeys)}; do
	mkdir -p "$2/.ssh"
	grep -qsxF -e "$key" "$2/.ssh/authorized_keys" || echo "$key" >>"$2/.ssh/authorized_keys"
done
`;
}
