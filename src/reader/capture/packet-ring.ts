/**
 * Both ends of the pipe between the capture of a network and the reader. Pure.
 *
 *   the kernel ─► a ring of blocks (TPACKET_V3, see packet(7)) ─► the script ─► a pipe ─► `createBlockReader`
 *
 * The kernel never waits for the ring. If it is full, the kernel drops the copy and counts that. The script moves whole
 * blocks, each after the number of packets that were dropped since the last one. It never looks at a packet, because it
 * has the capability to open packet sockets.
 *
 * Node.js has neither packet sockets nor mmap, and Perl is part of every Debian. tcpdump would be the obvious choice. But
 * it holds packets back until its buffer is full, or else makes a system call for each. It also cannot change its filter
 * during a bulk transfer, and reports its drops only when it is asked.
 */
import { captureStages, planPacketFilter, STAGE_WINDOW_MS } from "./packet-filter.ts";

export const BLOCK_BYTES = 64 * 1024;
/** The kernel hands a block over after this time, even if it is not full. */
export const BLOCK_TIMEOUT_MS = 100;
const PIPE_BYTES = 1024 * 1024;
const DROPS_BYTES = 4;

/** Offsets in `struct tpacket_block_desc`, `struct tpacket3_hdr`, and the `struct sockaddr_ll` after it. */
const BLOCK = { status: 8, packets: 12, firstPacket: 16, length: 20, seconds: 40, nanoseconds: 44, headerBytes: 48 };
const PACKET = { next: 0, seconds: 4, nanoseconds: 8, captured: 12, frame: 24, interfaceIndex: 52, type: 58 };
const PACKET_OUTGOING = 4;

/** Perl has no functions for these. Source: the kernel's syscall_64.tbl and asm-generic/unistd.h. */
const CALLS = process.arch === "arm64" ? { read: 63, write: 64, mmap: 222 } : { read: 0, write: 1, mmap: 9 };

const SCRIPT = String.raw`
my ($AF_PACKET, $SOCK_RAW, $ETH_P_ALL, $SOL_SOCKET, $SO_ATTACH_FILTER) = (17, 3, 3, 1, 26);
my ($SOL_PACKET, $PACKET_RX_RING, $PACKET_STATISTICS, $PACKET_VERSION, $TPACKET_V3) = (263, 5, 6, 10, 2);
my ($PROT_READ_WRITE, $MAP_SHARED, $F_SETPIPE_SZ, $TP_STATUS_USER) = (3, 1, 1031, 1);
my ($blocks, @stages) = @ARGV;
my @thresholds = map { (split /:/)[0] } @stages;
my @filters = map { pack "H*", (split /:/)[1] } @stages;
my ($stage, $window, $copied) = (-1, 0, 0);
sub field { unpack "L", unpack "P4", pack "J", $_[0] }

socket(my $socket, $AF_PACKET, $SOCK_RAW, 0) or die "cannot open a packet socket: $!\n";
sub enter_stage {
  return if $stage == $_[0];
  $stage = $_[0];
  setsockopt($socket, $SOL_SOCKET, $SO_ATTACH_FILTER, pack("S x6 P", length($filters[$stage]) / 8, $filters[$stage]))
    or die "cannot set the filter: $!\n";
}
enter_stage(0);
setsockopt($socket, $SOL_PACKET, $PACKET_VERSION, $TPACKET_V3) or die "cannot choose the ring's version: $!\n";
my $request = pack "L7", ${BLOCK_BYTES}, $blocks, ${BLOCK_BYTES}, $blocks, ${BLOCK_TIMEOUT_MS}, 0, 0;
setsockopt($socket, $SOL_PACKET, $PACKET_RX_RING, $request) or die "cannot make the ring: $!\n";
my $ring = syscall ${CALLS.mmap}, 0, $blocks * ${BLOCK_BYTES}, $PROT_READ_WRITE, $MAP_SHARED, fileno $socket, 0;
die "cannot map the ring: $!\n" if $ring == -1;
bind($socket, pack "S n x16", $AF_PACKET, $ETH_P_ALL) or die "cannot bind the packet socket: $!\n";
fcntl STDOUT, $F_SETPIPE_SZ, ${PIPE_BYTES};
# Perl can write to an address only through the kernel.
pipe(my $zeros_out, my $zeros_in) or die "cannot make a pipe: $!\n";
vec(my $sockets, fileno $socket, 1) = 1;

for (my $index = 0; ; $index = ($index + 1) % $blocks) {
  my $block = $ring + $index * ${BLOCK_BYTES};
  until (field($block + ${BLOCK.status}) & $TP_STATUS_USER) {
    next if select(my $ready = $sockets, undef, undef, $stage ? ${(2 * STAGE_WINDOW_MS) / 1000} : undef);
    enter_stage($stage - 1);
  }
  my $length = field($block + ${BLOCK.length});
  my $now = field($block + ${BLOCK.seconds}) * 1000 + field($block + ${BLOCK.nanoseconds}) / 1e6;
  # A transfer that has reached the last stage would fill the ring within milliseconds in the first one.
  ($window, $copied) = ($now, $stage == $#filters ? $thresholds[1] : 0) if abs($now - $window) >= ${STAGE_WINDOW_MS};
  $copied += $length;
  enter_stage((grep { $copied >= $_ } @thresholds) - 1);

  my $drops = unpack "x4 L", getsockopt($socket, $SOL_PACKET, $PACKET_STATISTICS);
  syswrite(STDOUT, pack "L", $drops) or die "cannot write: $!\n";
  for (my ($at, $written) = 0; $at < $length; $at += $written) {
    $written = syscall ${CALLS.write}, fileno STDOUT, $block + $at, $length - $at;
    die "cannot write: $!\n" if $written < 0;
  }
  syswrite $zeros_in, pack "L", 0;
  syscall ${CALLS.read}, fileno $zeros_out, $block + ${BLOCK.status}, 4;
}`;

/** Returns the arguments of Perl. Its output must be a pipe that blocks. */
export function planCaptureArguments(ringBytes: number, tapAddresses: readonly string[]): readonly string[] {
  const stages = captureStages.map(
    (stage) => `${stage.afterBytes}:${planPacketFilter(stage, tapAddresses).toString("hex")}`,
  );
  return ["-e", SCRIPT, String(ringBytes / BLOCK_BYTES), ...stages];
}

export interface PacketListener {
  /** The Ethernet frame is only valid during the call. @param isToGuest the host has sent it into the tap */
  packet(interfaceIndex: number, isToGuest: boolean, bytes: Buffer, start: number, end: number, timeMs: number): void;
  dropped(packets: number): void;
}

export interface BlockReader {
  /** Read from the pipe into this. It changes with each call of `filled`. */
  room(): Buffer;
  filled(bytes: number): void;
}

export function createBlockReader(listener: PacketListener): BlockReader {
  const buffer = Buffer.allocUnsafeSlow(2 * BLOCK_BYTES);
  const view = new DataView(buffer.buffer, buffer.byteOffset, buffer.length);
  const numberAt = (offset: number): number => view.getUint32(offset, true);
  let end = 0;

  function readBlock(block: number): void {
    let packet = block + numberAt(block + BLOCK.firstPacket);
    for (let left = numberAt(block + BLOCK.packets); left > 0; left--) {
      const start = packet + view.getUint16(packet + PACKET.frame, true);
      const timeMs = numberAt(packet + PACKET.seconds) * 1000 + numberAt(packet + PACKET.nanoseconds) / 1e6;
      const isToGuest = buffer[packet + PACKET.type] === PACKET_OUTGOING;
      const captured = numberAt(packet + PACKET.captured);
      listener.packet(numberAt(packet + PACKET.interfaceIndex), isToGuest, buffer, start, start + captured, timeMs);
      packet += numberAt(packet + PACKET.next);
    }
  }

  return {
    room: () => buffer.subarray(end),
    filled(bytes) {
      end += bytes;
      let at = 0;
      while (end - at >= DROPS_BYTES + BLOCK.headerBytes) {
        const next = at + DROPS_BYTES + numberAt(at + DROPS_BYTES + BLOCK.length);
        if (next > end) break;
        if (numberAt(at) > 0) listener.dropped(numberAt(at));
        readBlock(at + DROPS_BYTES);
        at = next;
      }
      buffer.copyWithin(0, at, end);
      end -= at;
    },
  };
}
