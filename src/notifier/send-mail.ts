/**
 * Sends one mail as plain text.
 *
 *   smtps://           TLS from the start, with a trusted certificate
 *   smtp:// and a user STARTTLS with a trusted certificate, or the password is not sent
 *   smtp:// alone      STARTTLS if the server offers it, with any certificate, as between mail servers
 */
import { once } from "node:events";
import { connect } from "node:net";
import { domainToASCII } from "node:url";
import { createTransport } from "nodemailer";
import { BlixardError, messageOf } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import type { Target } from "#config/proxy.ts";
import type { NotifierSpec } from "#gen/api/blixard/v1/notifier_pb.ts";
import { failure, quote } from "./failures.ts";
import { textOf } from "./message-text.ts";
import type { Message, SendOutcome } from "./messenger.ts";
import type { Connection } from "./send-request.ts";

const MAXIMUM_ANSWER_BYTES = 16_384;

/** @throws errors of the connection */
export async function sendMail(
  spec: NotifierSpec,
  message: Message,
  { host, port, secure }: Target,
  { lookup, signal }: Connection,
): Promise<SendOutcome> {
  const url = new URL(spec.url);
  const hasLogin = url.username !== "";
  // The library would resolve the name by itself, and so pass the guard.
  const connection = connect({ host, port, lookup, signal });
  try {
    await once(connection, "connect");
    // The library moves its own listeners to the TLS socket.
    connection.on("error", () => undefined);
    const transport = createTransport({
      host,
      port,
      secure,
      connection,
      // Google's relay refuses the library's default for a host without a domain, which is [127.0.0.1].
      name: domainToASCII(domainOf(spec.from)),
      requireTLS: hasLogin,
      tls: { rejectUnauthorized: secure || hasLogin },
      maxResponseSize: MAXIMUM_ANSWER_BYTES,
      ...(hasLogin && { auth: { user: decodeURIComponent(url.username), pass: decodeURIComponent(url.password) } }),
    });
    return await transport.sendMail(mailOf(spec, message)).then(
      ({ rejected }) => outcomeOf(spec.to.filter((address) => rejected.includes(address))),
      (error: unknown) => mailFailure(error, url),
    );
  } finally {
    connection.destroy();
  }
}

function domainOf(address: string): string {
  return address.slice(address.lastIndexOf("@") + 1);
}

function mailOf({ from, to, consoleUrl }: NotifierSpec, message: Message) {
  const { headline, lines, link } = textOf(message, consoleUrl);
  const messageIdOf = (id: string): string => `<${id}@${domainOf(from)}>`;
  const openedId = message.notices.length === 1 ? message.notices[0]?.openedId : undefined;
  return {
    from: { name: "Blixard", address: from },
    to,
    subject: headline,
    text: `${lines.join("\n")}\n\n${link}\n`,
    messageId: messageIdOf(message.id),
    ...(openedId && { inReplyTo: messageIdOf(openedId), references: messageIdOf(openedId) }),
    // Nobody reads replies about vacations.
    headers: { "Auto-Submitted": "auto-generated" },
  };
}

/** Another attempt would repeat the mail for those who have got it. */
function outcomeOf(rejected: readonly string[]): SendOutcome {
  if (rejected.length === 0) return { kind: "sent" };
  const message = `the mail server has refused ${rejected.join(", ")}, but not the other recipients`;
  return {
    kind: "sent",
    error: new BlixardError("RECEIVER_REFUSED", message, { hint: "Check the addresses in --to." }),
  };
}

function mailFailure(error: unknown, url: URL): SendOutcome {
  const code = systemCodeOf(error);
  const status = error instanceof Error && "responseCode" in error ? Number(error.responseCode) : 0;
  // Errors of TLS list the names in the certificate after a colon.
  const said = quote(status === 0 ? messageOf(error).replace(/:.*/s, "") : messageOf(error), url);
  if (status >= 500 && code === "EMESSAGE") return failure("content", `the mail server has refused the text (${said})`);
  if (status >= 500) return failure("refused", `the mail server has refused the mail (${said})`);
  return failure("unavailable", `the mail server has not taken the mail (${said})`);
}
