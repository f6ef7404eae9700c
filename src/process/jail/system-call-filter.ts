/**
 * The seccomp filter of the jail, as a program of classic BPF: see seccomp(2). Pure.
 *
 * It closes those parts of the kernel that a user without capabilities could otherwise reach, and that no program in the
 * jail needs. QEMU adds its own filter to this one.
 */
import { constants } from "node:os";

/** Numbers on x86-64. Source: the kernel's arch/x86/entry/syscalls/syscall_64.tbl. */
const REFUSED_CALLS = {
  ptrace: 101,
  syslog: 103,
  personality: 135,
  modify_ldt: 154,
  mount: 165,
  add_key: 248,
  request_key: 249,
  keyctl: 250,
  unshare: 272,
  perf_event_open: 298,
  open_by_handle_at: 304,
  setns: 308,
  process_vm_readv: 310,
  process_vm_writev: 311,
  kcmp: 312,
  bpf: 321,
  userfaultfd: 323,
  pidfd_getfd: 438,
};
const CALLS = { ioctl: 16, socket: 41, socketpair: 53, setsockopt: 54, clone: 56, io_uring_setup: 425, clone3: 435 };
/** SIOCSIFMTU, a request of ioctl(2). */
const SET_MTU = 0x8922;
const FIRST_X32_CALL = 0x40000000;
const AUDIT_ARCH_X86_64 = 0xc000003e;
const NAMESPACE_FLAGS = 0x7e020000;
const USER_NAMESPACE_FLAG = 0x10000000;
/** Packet sockets also need a capability. */
const FAMILIES = { unix: 1, inet: 2, inet6: 10, netlink: 16, packet: 17 };
/** For any other one, such as SCTP, the kernel would load a module. */
const IP_PROTOCOLS = { default: 0, icmp: 1, tcp: 6, udp: 17, icmpv6: 58 };
/** With `net_admin`, others would reach nftables and the keys of the tunnels. */
const NETLINK_PROTOCOLS = { route: 0 };
const NETLINK_NETFILTER = 12;
const SOL_SOCKET = 1;
const SO_REUSEADDR = 2;

/** Offsets in `struct seccomp_data`. */
const FIELDS = { call: 0, architecture: 4, firstArgument: 16, secondArgument: 24, thirdArgument: 32 };
const TESTS = { equals: 0x15, isAtLeast: 0x35, hasBitOf: 0x45 };

type Instruction = readonly [code: number, skipIfTrue: number, skipIfFalse: number, value: number];

const load = (field: keyof typeof FIELDS): Instruction => [0x20, 0, 0, FIELDS[field]];
const allow: Instruction = [0x06, 0, 0, 0x7fff0000];
const refuse = (error: keyof typeof constants.errno): Instruction => [0x06, 0, 0, 0x00050000 + constants.errno[error]];
/** The kernel skips the call, and returns 0. */
const ignore: Instruction = [0x06, 0, 0, 0x00050000];
/** The last of the instructions must return. */
const when = (test: keyof typeof TESTS, value: number, ...then: readonly Instruction[]): Instruction[] => [
  [TESTS[test], 0, then.length, value],
  ...then,
];
const allowProtocols = (protocols: Readonly<Record<string, number>>): Instruction[] => [
  load("thirdArgument"),
  ...Object.values(protocols).flatMap((protocol) => when("equals", protocol, allow)),
  refuse("EPROTONOSUPPORT"),
];

/** `JailRules` describes these. */
interface FilterRules {
  readonly usesIoUring?: boolean;
  readonly ignoresSetns?: boolean;
  readonly ignoresAddressReuse?: boolean;
  readonly usesNftables?: boolean;
  readonly ignoresMtuChanges?: boolean;
  readonly opensHostPorts?: object;
  readonly nominalCapabilities?: readonly string[];
}

/** Undefined on other processors, whose calls have other numbers. */
export function planSystemCallFilter(rules: FilterRules): Buffer | undefined {
  const { usesIoUring = false, ignoresSetns = false, nominalCapabilities } = rules;
  if (process.arch !== "x64") return undefined;
  const netlinkProtocols = { ...NETLINK_PROTOCOLS, ...(rules.usesNftables && { netfilter: NETLINK_NETFILTER }) };
  const local = when("equals", FAMILIES.unix, allow);
  const families = [
    ...local,
    ...when("equals", FAMILIES.packet, allow),
    ...[FAMILIES.inet, FAMILIES.inet6].flatMap((family) => when("equals", family, ...allowProtocols(IP_PROTOCOLS))),
    ...when("equals", FAMILIES.netlink, ...allowProtocols(netlinkProtocols)),
  ];
  const socketOptions = when(
    "equals",
    SOL_SOCKET,
    load("thirdArgument"),
    ...when("equals", SO_REUSEADDR, ignore),
    allow,
  );
  const namespaces = when("hasBitOf", NAMESPACE_FLAGS, refuse("EPERM"));
  const onlyUsers = [load("firstArgument"), ...when("equals", USER_NAMESPACE_FLAG, allow), refuse("EPERM")];
  const withoutMtu = [load("secondArgument"), ...when("equals", SET_MTU, ignore), allow];
  const calls = [
    load("call"),
    ...when("isAtLeast", FIRST_X32_CALL, refuse("ENOSYS")),
    ...(rules.opensHostPorts === undefined ? [] : when("equals", REFUSED_CALLS.setns, allow)),
    ...(ignoresSetns ? when("equals", REFUSED_CALLS.setns, ignore) : []),
    ...(rules.ignoresAddressReuse
      ? when("equals", CALLS.setsockopt, load("secondArgument"), ...socketOptions, allow)
      : []),
    ...(rules.ignoresMtuChanges === true ? when("equals", CALLS.ioctl, ...withoutMtu) : []),
    ...(nominalCapabilities === undefined ? [] : when("equals", REFUSED_CALLS.unshare, ...onlyUsers)),
    ...Object.values(REFUSED_CALLS).flatMap((call) => when("equals", call, refuse("EPERM"))),
    ...(usesIoUring ? [] : when("equals", CALLS.io_uring_setup, refuse("ENOSYS"))),
    // A filter cannot read its flags. With this error, the C library uses `clone`.
    ...when("equals", CALLS.clone3, refuse("ENOSYS")),
    ...when("equals", CALLS.clone, load("firstArgument"), ...namespaces, allow),
    ...when("equals", CALLS.socket, load("firstArgument"), ...families, refuse("EAFNOSUPPORT")),
    ...when("equals", CALLS.socketpair, load("firstArgument"), ...local, refuse("EAFNOSUPPORT")),
    allow,
  ];
  const program = [load("architecture"), ...when("equals", AUDIT_ARCH_X86_64, ...calls), refuse("ENOSYS")];
  return Buffer.concat(program.map(encode));
}

/** `struct sock_filter`. */
function encode([code, skipIfTrue, skipIfFalse, value]: Instruction): Buffer {
  const bytes = Buffer.from([code, 0, skipIfTrue, skipIfFalse, 0, 0, 0, 0]);
  bytes.writeUInt32LE(value, 4);
  return bytes;
}
