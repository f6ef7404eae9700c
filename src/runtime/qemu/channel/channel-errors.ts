/** The errors of the channel into a guest. `guest-channel.ts` of the port says what each code means. */
import { constants } from "node:os";
import { getSystemErrorMap } from "node:util";
import { BlixardError } from "#base/errors.ts";

export function unavailable(message: string): BlixardError {
  return new BlixardError("GUEST_CHANNEL_UNAVAILABLE", message, {
    hint: "See the guest's serial log with `blixard vm logs NAME`.",
  });
}

export function interrupted(why: string): BlixardError {
  return new BlixardError("GUEST_STREAM_INTERRUPTED", `the connection into the guest has ended: ${why}`, {
    hint: "Commands that were running are killed. Check what they have done, and try again.",
  });
}

export function withoutAgent(): BlixardError {
  return new BlixardError("GUEST_AGENT_MISSING", "Blixard's agent does not run in the guest", {
    hint: "The guest needs an image with the agent, with cloud-init or with systemd 256, and no --guest-agent no.",
  });
}

/** Guests outlive upgrades, so their agent can have another version than the node. */
function unknownRequest(): BlixardError {
  return new BlixardError("GUEST_AGENT_MISSING", "the guest's agent does not know this request", {
    hint: "Restart the VM. If its image contains the agent, as the demo image does, import the image again first.",
  });
}

/** Names what a request is about, by the step in which the guest may fail: `{ file: "/etc/motd" }`. */
export type Subjects = Readonly<Record<string, string>>;

/** @param words what follows "error" in a result: the number of the error in Linux, and the step that has failed */
export function refusal([number = "", step = ""]: readonly string[], subjects: Subjects): BlixardError {
  const errno = Number(number);
  if (errno === constants.errno.ENOSYS && step === "request") return unknownRequest();
  const subject = Object.hasOwn(subjects, step) ? subjects[step] : undefined;
  const isMissing = errno === constants.errno.ENOENT;
  if (isMissing && (step === "user" || step === "group")) {
    return new BlixardError("GUEST_REQUEST_FAILED", `${subject ?? "the image's user"}: the guest has no such ${step}`, {
      hint: `Use a number, or a name in the guest's ${step === "user" ? "/etc/passwd" : "/etc/group"}.`,
    });
  }
  if (isMissing && step === "program") {
    return new BlixardError("GUEST_REQUEST_FAILED", `the guest has no program named ${subject}`, {
      hint: "`blixard vm get NAME` lists its programs. One that was added later runs after the next restart.",
    });
  }
  if (isMissing && step === "link") {
    return new BlixardError("GUEST_REQUEST_FAILED", `${subjects["file"]}: it is a link to a file that does not exist`, {
      hint: "Write to the link's target, or remove the link.",
    });
  }
  const reason = getSystemErrorMap().get(-errno)?.[1] ?? "unknown error";
  const what = subject ?? `the guest's agent failed at the step "${step.replace(/[^\w ]/g, "").slice(0, 32)}"`;
  const code = isMissing && subject !== undefined ? "GUEST_FILE_NOT_FOUND" : "GUEST_REQUEST_FAILED";
  return new BlixardError(code, `${what}: ${reason}`);
}
