/** Shows how much of its resources a VM or node uses now. */
import type { ComponentChildren } from "preact";
import { bytesText, cpuText } from "#view/usage-texts.ts";
import { Bar } from "../parts/parts.tsx";

interface UsedProps {
  /** Undefined: not measured. */
  readonly amount: number | undefined;
  readonly total: number | undefined;
}

/** "190%" beside a bar that is not full would puzzle, so several CPUs are counted. */
export function CpuUsed({ amount, total = 0 }: UsedProps) {
  if (amount === undefined) return null;
  const text = total > 1 ? `${amount.toFixed(amount < 10 ? 2 : 0)} of ${total} CPUs` : cpuText(amount);
  return <Bar amount={amount} total={total} text={text} meaning="used" />;
}

export function BytesUsed({ amount, total = 0, isShort = false }: UsedProps & { readonly isShort?: boolean }) {
  if (amount === undefined) return null;
  const text = `${bytesText(amount)}${isShort ? "" : ` of ${bytesText(total)}`}`;
  return <Bar amount={amount} total={total} text={text} meaning="used" />;
}

/** A bar outside a table. */
export function Titled({ title, children }: { readonly title: string; readonly children: ComponentChildren }) {
  return (
    <div>
      <p class="muted small">{title}</p>
      {children}
    </div>
  );
}
