/** How much of what a VM or node has is used now. */
import type { ComponentChildren } from "preact";
import { bytesText, cpuText } from "#view/usage-texts.ts";
import { Bar } from "../parts/parts.tsx";

interface UsedProps {
  /** Undefined: not measured. */
  readonly amount: number | undefined;
  readonly total: number | undefined;
}

/** As in `top`, 100% is one CPU. The bar is full when all are busy. */
export function CpuUsed({ amount, total = 0 }: UsedProps) {
  if (amount === undefined) return null;
  return <Bar amount={amount} total={total} text={cpuText(amount)} meaning="used" />;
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
