/** Shows how much of its resources a VM or node uses now. */
import type { ComponentChildren } from "preact";
import type { VmUsage } from "#gen/api/blixard/v1/usage_pb.ts";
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
  // With its hypervisor, a VM can use more CPUs than it has.
  const ofTotal = amount > total ? "" : ` of ${total}`;
  const text = total > 1 ? `${amount.toFixed(amount < 10 ? 2 : 0)}${ofTotal} CPUs` : cpuText(amount);
  return <Bar amount={amount} total={total} text={text} meaning="used" />;
}

export function BytesUsed({ amount, total = 0, isShort = false }: UsedProps & { readonly isShort?: boolean }) {
  if (amount === undefined) return null;
  const text = `${bytesText(amount)}${isShort ? "" : ` of ${bytesText(total)}`}`;
  return <Bar amount={amount} total={total} text={text} meaning="used" />;
}

/** The host's figure includes the hypervisor, so it is never shown as a part of the VM's memory. */
export function VmMemoryUsed({ of: vm, isShort = false }: { readonly of: VmUsage; readonly isShort?: boolean }) {
  const { guestMemoryBytes, memoryBytes } = vm.usage ?? {};
  if (guestMemoryBytes !== undefined || memoryBytes === undefined)
    return <BytesUsed amount={guestMemoryBytes} total={vm.memoryLimitBytes} isShort={isShort} />;
  return (
    <span class="bar">
      {bytesText(memoryBytes)} <span class="muted">on the host{isShort ? "" : ", with the hypervisor"}</span>
    </span>
  );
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
