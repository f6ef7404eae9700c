// The agent's part that runs while a guest is saved as a template, and first of all in every guest that continues from
// it. All other programs are frozen meanwhile. It waits for one of two requests on the agent's port:
//
//   {"type":"thaw","id":"…"}     the guest was saved and goes on
//   {"type":"renew","id":"…",…}  this is another guest: it gets its own clock, random numbers, names and addresses
//
// Then it lets the programs run and answers. It does the same when the host says hello, because then nobody remembers
// that the guest was to be saved. It exists before the guest is saved and makes no process, because both
// cost tens of milliseconds in a guest without KVM. It needs system calls that the shell does not have, and uses no C
// library, so that it stays small. The requests come from the host and are trusted.
//
//   renew ID INTERFACE MODE GROUP…
//
// First it writes everything to the guest's disk, because VMs also boot from the template's copy of it. Then it answers
// the request ID. GROUP are the frozen control groups, and INTERFACE is the network interface that gets another address.
// It exits with 0, or with 3 after a hello. If MODE is "hold", it exits with 2 after "renew", without an answer and
// without letting the programs run: the shell does the rest. The request's ID is then in /run/renewed.
// With "dhcp", it does the same, unless the request has the guest's IP address. Then it sets that itself, and exits with 4.
// Other guests have the mode "go".
//
// Guests with a container image need three more things that their shell cannot do:
//
//   renew grow FOLDER BLOCKS      grows the ext4 file system that is mounted there to this size
//   renew run FILE PROGRAM ARG…   runs the program in a new session, and writes its wait status to the file. A shell
//                                 would ignore SIGINT and SIGQUIT in it, and confuse `exit 137` with SIGKILL
//   renew exec PROGRAM ARG…       becomes a program on the PATH. Busybox would prefer its own program of that name. As in
//                                 a shell, the exit code is 127 if there is no such program, and 126 if it cannot run
//
// After a change: node_modules/.bin/node images/demo/build-renew.ts

#include <errno.h>
#include <fcntl.h>
#include <linux/random.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <net/if_arp.h>
#include <net/route.h>
#include <netinet/in.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>

#define BOOT_ID "/proc/sys/kernel/random/boot_id"
#define NEW_BOOT_ID "/run/boot_id"
#define MACHINE_ID "/etc/machine-id"
#define MAXIMUM_LINE 4096
#define SEED_BYTES 128

enum { HELD = 2, GREETED = 3, ADDRESSED = 4, CANNOT_RUN = 126, NOT_FOUND = 127 };

// Opened before the guest is saved. Otherwise, each guest that continues from it would spend a third of its renewal on it.
static struct {
  long random, socket, boot_id, machine_ids[2], hosts, resolver;
} files;

static long call(long number, long a, long b, long c, long d, long e) {
  long result;
  register long r10 __asm__("r10") = d;
  register long r8 __asm__("r8") = e;
  __asm__ volatile("syscall"
                   : "=a"(result)
                   : "a"(number), "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8)
                   : "rcx", "r11", "memory");
  return result;
}

static long length_of(const char *text) {
  long length = 0;
  while (text[length] != 0) length++;
  return length;
}

static int equal(const char *a, const char *b) {
  while (*a != 0 && *a == *b) a++, b++;
  return *a == *b;
}

static int write_file(const char *path, int flags, const char *text) {
  long file = call(SYS_open, (long)path, O_WRONLY | O_TRUNC | flags, 0444, 0, 0);
  if (file < 0) return 0;
  int written = call(SYS_write, file, (long)text, length_of(text), 0, 0) == length_of(text);
  call(SYS_close, file, 0, 0, 0, 0);
  return written;
}

// The value of "name":"value" in the line, into `value`. Values have no escapes.
static int field(const char *line, const char *name, char *value, long size) {
  for (; *line != 0; line++) {
    const char *at = line, *wanted = name;
    if (*at++ != '"') continue;
    while (*wanted != 0 && *at == *wanted) at++, wanted++;
    if (*wanted != 0 || at[0] != '"' || at[1] != ':') continue;
    at += 2;
    while (*at == ' ') at++;
    if (*at++ != '"') continue;
    long length = 0;
    while (at[length] != 0 && at[length] != '"' && length < size - 1) value[length] = at[length], length++;
    value[length] = 0;
    return length > 0;
  }
  return 0;
}

static long number_field(const char *line, const char *name) {
  char text[24];
  long number = 0;
  if (!field(line, name, text, sizeof text)) return -1;
  for (const char *digit = text; *digit >= '0' && *digit <= '9'; digit++) number = number * 10 + *digit - '0';
  return number;
}

static int set_clock(const char *line) {
  struct timespec now = {number_field(line, "unixSeconds"), number_field(line, "nanoseconds")};
  return call(SYS_clock_settime, CLOCK_REALTIME, (long)&now, 0, 0, 0) == 0;
}

// Writing to /dev/urandom is not enough: the kernel would use the new entropy only at its next reseeding.
static int reseed(const char *line) {
  struct {
    int entropy_bits;
    int size;
    char bytes[SEED_BYTES + 1];
  } pool;
  if (!field(line, "seed", pool.bytes, sizeof pool.bytes)) return 0;
  pool.size = length_of(pool.bytes);
  pool.entropy_bits = pool.size * 4;
  return call(SYS_ioctl, files.random, RNDADDENTROPY, (long)&pool, 0, 0) == 0 &&
         call(SYS_ioctl, files.random, RNDRESEEDCRNG, 0, 0, 0) == 0;
}

// The kernel never changes the boot ID, so a file is mounted over it. It begins with the same content.
static long open_boot_id(void) {
  char id[64];
  long file = call(SYS_open, (long)NEW_BOOT_ID, O_WRONLY | O_CREAT | O_EXCL, 0444, 0, 0);
  // The guest was saved before.
  if (file < 0) return call(SYS_open, (long)NEW_BOOT_ID, O_WRONLY, 0, 0, 0);
  long source = call(SYS_open, (long)BOOT_ID, O_RDONLY, 0, 0, 0);
  long length = call(SYS_read, source, (long)id, sizeof id, 0, 0);
  call(SYS_close, source, 0, 0, 0, 0);
  // Fails where no container image runs.
  call(SYS_mount, (long)NEW_BOOT_ID, (long)("/container" BOOT_ID), 0, MS_BIND, 0);
  if (length > 0 && call(SYS_write, file, (long)id, length, 0, 0) == length &&
      call(SYS_mount, (long)NEW_BOOT_ID, (long)BOOT_ID, 0, MS_BIND, 0) == 0)
    return file;
  call(SYS_unlink, (long)NEW_BOOT_ID, 0, 0, 0, 0);
  return -1;
}

// Replaces the ID in an open file. All IDs of a kind have the same length.
static int write_id(long file, char *id) {
  long length = length_of(id);
  id[length] = '\n';
  int written = call(SYS_pwrite64, file, (long)id, length + 1, 0, 0) == length + 1;
  id[length] = 0;
  return written;
}

static int set_boot_id(const char *line) {
  char id[64];
  return field(line, "bootId", id, sizeof id - 1) && write_id(files.boot_id, id);
}

// Programs look up their own name. images/demo/container has written it to the last line of the image's list.
static void set_name_in_hosts(char *host) {
  static const char own[] = "127.0.1.1 ";
  char text[1024];
  long end = call(SYS_pread64, files.hosts, (long)text, sizeof text, 0, 0) - 1, at = end, length = length_of(host);
  if (end <= 0 || end > (long)(sizeof text - sizeof own) || text[end] != '\n') return;
  while (at > 0 && text[at - 1] != '\n') at--;
  for (const char *wanted = own; *wanted != 0; wanted++, at++)
    if (text[at] != *wanted) return;
  host[length] = '\n';
  call(SYS_pwrite64, files.hosts, (long)host, length + 1, at, 0);
  host[length] = 0;
  call(SYS_ftruncate, files.hosts, at + length + 1, 0, 0, 0);
}

static int set_names(const char *line) {
  char host[66], machine[64];
  if (!field(line, "hostname", host, sizeof host - 1) || !field(line, "machineId", machine, sizeof machine - 1)) return 0;
  for (int index = 0; index < 2; index++) {
    // Only where there is one.
    if (files.machine_ids[index] >= 0) write_id(files.machine_ids[index], machine);
  }
  if (files.hosts >= 0) set_name_in_hosts(host);
  return call(SYS_sethostname, (long)host, length_of(host), 0, 0, 0) == 0;
}

// While the disk is copied, the file is empty. Each VM that boots from the copy then makes an ID of its own.
static void take_machine_id(char *id, long size) {
  long file = call(SYS_open, (long)MACHINE_ID, O_RDONLY, 0, 0, 0);
  long length = file < 0 ? 0 : call(SYS_read, file, (long)id, size - 1, 0, 0);
  id[length < 0 ? 0 : length] = 0;
  if (file >= 0) call(SYS_close, file, 0, 0, 0, 0);
  if (length > 0) call(SYS_ftruncate, files.machine_ids[0], 0, 0, 0, 0);
}

static void return_machine_id(const char *id) {
  if (id[0] != 0) call(SYS_pwrite64, files.machine_ids[0], (long)id, length_of(id), 0, 0);
}

static int hex_digit(char character) {
  return character <= '9' ? character - '0' : (character | 0x20) - 'a' + 10;
}

static struct ifreq request_for(const char *interface) {
  struct ifreq request = {0};
  for (int index = 0; interface[index] != 0 && index < IFNAMSIZ - 1; index++) request.ifr_name[index] = interface[index];
  return request;
}

static int set_mac_address(const char *line, const char *interface) {
  char address[18];
  // A guest without a network.
  if (!field(line, "macAddress", address, sizeof address)) return 1;
  struct ifreq request = request_for(interface);
  request.ifr_hwaddr.sa_family = ARPHRD_ETHER;
  for (int index = 0; index < 6; index++)
    request.ifr_hwaddr.sa_data[index] = hex_digit(address[index * 3]) * 16 + hex_digit(address[index * 3 + 1]);
  return call(SYS_ioctl, files.socket, SIOCSIFHWADDR, (long)&request, 0, 0) == 0;
}

static int address_field(const char *line, const char *name, struct sockaddr *address) {
  char text[16];
  if (!field(line, name, text, sizeof text)) return 0;
  *address = (struct sockaddr){.sa_family = AF_INET};
  // The first two bytes are the port.
  char *byte = address->sa_data + 2;
  for (const char *at = text; *at != 0 && byte < address->sa_data + 6; at++) {
    if (*at == '.') byte++;
    else *byte = *byte * 10 + *at - '0';
  }
  return 1;
}

static long join(char *text, long size, const char **parts, int count) {
  long length = 0;
  for (int part = 0; part < count; part++)
    for (const char *from = parts[part]; *from != 0 && length < size; from++) text[length++] = *from;
  return length;
}

// The file is changed in place, because a container image has it mounted.
static int set_resolver(const char *line) {
  char gateway[16], domain[128], text[256];
  if (!field(line, "gateway", gateway, sizeof gateway) || !field(line, "domain", domain, sizeof domain)) return 0;
  const char *parts[] = {"nameserver ", gateway, "\nsearch ", domain, "\n"};
  long length = join(text, sizeof text, parts, 5);
  return call(SYS_pwrite64, files.resolver, (long)text, length, 0, 0) == length &&
         call(SYS_ftruncate, files.resolver, length, 0, 0, 0) == 0;
}

// Does what udhcpc-script does with a lease. The kernel removes the old default route together with the old address.
static int set_ip_address(const char *line, const char *interface) {
  struct ifreq request = request_for(interface);
  struct rtentry route = {.rt_dst.sa_family = AF_INET, .rt_genmask.sa_family = AF_INET, .rt_flags = RTF_UP | RTF_GATEWAY};
  if (!address_field(line, "address", &request.ifr_addr) || call(SYS_ioctl, files.socket, SIOCSIFADDR, (long)&request, 0, 0) != 0 ||
      !address_field(line, "netmask", &request.ifr_netmask) || call(SYS_ioctl, files.socket, SIOCSIFNETMASK, (long)&request, 0, 0) != 0 ||
      !address_field(line, "gateway", &route.rt_gateway))
    return 0;
  long result = call(SYS_ioctl, files.socket, SIOCADDRT, (long)&route, 0, 0);
  return (result == 0 || result == -EEXIST) && set_resolver(line);
}

static void answer(const char *type, const char *id) {
  char line[256];
  const char *parts[] = {"{\"type\":\"", type, "\",\"id\":\"", id, "\",\"message\":\"\"}\n"};
  call(SYS_write, 1, (long)line, join(line, sizeof line, parts, 5), 0, 0);
}

// 0 at the end of the input: the host is gone, and another one will come.
static int read_line(char *line) {
  long length = 0;
  while (length == 0 || line[length - 1] != '\n') {
    long more = length < MAXIMUM_LINE - 1 ? call(SYS_read, 0, (long)(line + length), MAXIMUM_LINE - 1 - length, 0, 0) : 0;
    if (more <= 0) return 0;
    length += more;
  }
  line[length] = 0;
  return 1;
}

static long open_freezer(const char *group) {
  static const char file[] = "/cgroup.freeze";
  char path[512];
  long length = 0;
  for (; *group != 0 && length < (long)(sizeof path - sizeof file); group++) path[length++] = *group;
  for (long index = 0; index < (long)sizeof file; index++) path[length + index] = file[index];
  return call(SYS_open, (long)path, O_WRONLY, 0, 0, 0);
}

static int let_programs_run(const long *freezers, long count) {
  int all = 1;
  for (long index = 0; index < count; index++) all &= call(SYS_write, freezers[index], (long)"0", 1, 0, 0) == 1;
  return all;
}

// Without KVM, QEMU translates all code that a guest runs after it was restored. A page fault or a switch to a program
// that was just thawed is a lot of code. So all memory is mapped before, and this program comes first until it ends.
static void avoid_delays(void) {
  struct sched_param priority = {.sched_priority = 1};
  call(SYS_mlockall, MCL_CURRENT, 0, 0, 0, 0);
  call(SYS_sched_setscheduler, 0, SCHED_FIFO, (long)&priority, 0, 0);
}

static void open_files(void) {
  files.random = call(SYS_open, (long)"/dev/urandom", O_RDWR, 0, 0, 0);
  files.socket = call(SYS_socket, AF_INET, SOCK_DGRAM, 0, 0, 0);
  files.boot_id = open_boot_id();
  files.machine_ids[0] = call(SYS_open, (long)MACHINE_ID, O_WRONLY, 0, 0, 0);
  files.machine_ids[1] = call(SYS_open, (long)"/container/etc/machine-id", O_WRONLY, 0, 0, 0);
  files.hosts = call(SYS_open, (long)"/container/etc/hosts", O_RDWR, 0, 0, 0);
  files.resolver = call(SYS_open, (long)"/etc/resolv.conf", O_WRONLY, 0, 0, 0);
}

static int renew(const char *line, const char *interface) {
  return reseed(line) && set_clock(line) && set_boot_id(line) && set_names(line) && set_mac_address(line, interface);
}

static int run(const char *first_id, const char *interface, const char *mode, char **groups, long group_count) {
  static char line[MAXIMUM_LINE];
  char type[16], id[129], machine_id[64];
  long freezers[group_count + 1];
  for (long index = 0; index < group_count; index++) freezers[index] = open_freezer(groups[index]);
  open_files();
  take_machine_id(machine_id, sizeof machine_id);
  call(SYS_sync, 0, 0, 0, 0, 0);
  avoid_delays();
  answer("done", first_id);
  for (;;) {
    if (!read_line(line)) {
      struct timespec moment = {0, 10000000};
      call(SYS_nanosleep, (long)&moment, 0, 0, 0, 0);
      continue;
    }
    if (!field(line, "type", type, sizeof type)) continue;
    int greeted = equal(type, "hello"), renews = equal(type, "renew");
    if (!greeted && !field(line, "id", id, sizeof id)) continue;
    if (!renews) return_machine_id(machine_id);
    if (greeted) return let_programs_run(freezers, group_count) ? GREETED : 1;
    if (renews ? !renew(line, interface) : !equal(type, "thaw")) {
      answer("error", id);
      continue;
    }
    int addressed = renews && equal(mode, "dhcp") && set_ip_address(line, interface);
    if (renews && !addressed && !equal(mode, "go")) return write_file("/run/renewed", O_CREAT, id) ? HELD : 1;
    answer(let_programs_run(freezers, group_count) ? "done" : "error", id);
    // The shell goes on when there is a request. Its work would delay a guest that has just become ready.
    struct pollfd port = {0, POLLIN, 0};
    if (renews) call(SYS_poll, (long)&port, 1, -1, 0, 0);
    return addressed ? ADDRESSED : 0;
  }
}

// The system call for it is the same in all kernels, but not in their headers.
#define EXT4_IOC_RESIZE_FS _IOW('f', 16, unsigned long long)

static int grow(const char *folder, const char *blocks) {
  unsigned long long count = 0;
  for (; *blocks >= '0' && *blocks <= '9'; blocks++) count = count * 10 + *blocks - '0';
  long file = call(SYS_open, (long)folder, O_RDONLY, 0, 0, 0);
  return file >= 0 && call(SYS_ioctl, file, EXT4_IOC_RESIZE_FS, (long)&count, 0, 0) == 0;
}

static int run_child(const char *status_file, char **command, char **environment) {
  long child = call(SYS_fork, 0, 0, 0, 0, 0);
  if (child == 0) {
    static const long default_action[4];
    for (int signal = 1; signal < NSIG; signal++) call(SYS_rt_sigaction, signal, (long)default_action, 0, 8, 0);
    call(SYS_setsid, 0, 0, 0, 0, 0);
    call(SYS_execve, (long)command[0], (long)command, (long)environment, 0, 0);
    return CANNOT_RUN;
  }
  int status;
  if (child < 0 || call(SYS_wait4, child, (long)&status, 0, 0, 0) != child) return CANNOT_RUN;
  char text[8], *digits = text + sizeof text;
  *--digits = 0;
  do *--digits = '0' + status % 10;
  while ((status /= 10) > 0);
  return !write_file(status_file, O_CREAT, digits);
}

static const char *find_path(char **environment) {
  for (; *environment != 0; environment++) {
    const char *at = *environment, *wanted = "PATH=";
    while (*wanted != 0 && *at == *wanted) at++, wanted++;
    if (*wanted == 0) return at;
  }
  return "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
}

static int become(char **command, char **environment) {
  const char *name = command[0], *folders = find_path(environment);
  for (const char *at = name; *at != 0; at++)
    if (*at == '/') folders = "";
  int status = NOT_FOUND;
  do {
    char path[length_of(folders) + length_of(name) + 2], *end = path;
    while (*folders != 0 && *folders != ':') *end++ = *folders++;
    if (end != path) *end++ = '/';
    for (const char *from = name; (*end++ = *from++) != 0;) continue;
    long error = -call(SYS_execve, (long)path, (long)command, (long)environment, 0, 0);
    if (error != ENOENT && error != ENOTDIR) status = CANNOT_RUN;
  } while (*folders++ != 0);
  const char *why = status == NOT_FOUND ? ": the program or its interpreter was not found\n" : ": cannot be executed\n";
  call(SYS_write, 2, (long)name, length_of(name), 0, 0);
  call(SYS_write, 2, (long)why, length_of(why), 0, 0);
  return status;
}

static int dispatch(long count, char **arguments) {
  char **environment = arguments + count + 1;
  if (count == 4 && equal(arguments[1], "grow")) return !grow(arguments[2], arguments[3]);
  if (count >= 4 && equal(arguments[1], "run")) return run_child(arguments[2], arguments + 3, environment);
  if (count >= 3 && equal(arguments[1], "exec")) return become(arguments + 2, environment);
  return count < 5 ? 1 : run(arguments[1], arguments[2], arguments[3], arguments + 4, count - 4);
}

__attribute__((used)) static void start(long *stack) {
  call(SYS_exit, dispatch(stack[0], (char **)(stack + 1)), 0, 0, 0, 0);
}

__asm__(".globl _start\n_start: mov %rsp, %rdi\n and $-16, %rsp\n call start\n");
