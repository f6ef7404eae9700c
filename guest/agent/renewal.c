// Templates. All other programs are frozen while a guest is saved. Then one of two requests follows:
//
//   thaw    this is the saved guest, and it goes on
//   renew   this is another guest: it gets its own clock, random numbers, names and addresses before any program runs
//
// Without KVM, QEMU translates all code again that a restored guest runs, so a new process or a path that is looked up
// costs many milliseconds. Everything is therefore opened before the guest is saved. `settings.renewal` says what
// remains: nothing ("go"), the hook `become-another` ("hold"), or that hook unless the request has an address ("dhcp").

#include "agent.h"

#include <linux/random.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <net/if_arp.h>
#include <net/route.h>
#include <netinet/in.h>
#include <sched.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/mount.h>

#define MACHINE_ID "/etc/machine-id"

enum { MAXIMUM_GROUPS = 64, MAXIMUM_SEED = 128, FREEZE_ATTEMPTS = 2000 };

// The words of `renew`. Those from the MAC address on may be empty.
struct identity {
  char *unix_ms, *seed, *boot_id, *hostname, *machine_id, *mac_address, *address, *netmask, *gateway, *domain, *resolver;
};

static bool is_frozen;
static int freezers[MAXIMUM_GROUPS];
static size_t freezer_count;
static struct {
  int random, socket, boot_id, machine_id, image_machine_id, image_hostname, hosts, resolver;
} files;
static struct ifreq interface;
static long dhcp_client;
static char saved_machine_id[64];

// --- Control groups

static bool release_groups(void) {
  bool all = true;
  for (; freezer_count > 0; close_file(&freezers[--freezer_count]))
    all &= sys(write, freezers[freezer_count - 1], "0", 1) == 1;
  return all;
}

static bool await_frozen(const char *group) {
  char path[PATH_MAX], events[128];
  for (int attempt = 0; attempt < FREEZE_ATTEMPTS; attempt++, sleep_ms(5)) {
    read_text(JOIN(path, settings.groups, "/", group, "/cgroup.events"), events, sizeof events);
    for (char *lines = events; lines != NULL;)
      if (equal(split(&lines, '\n'), "frozen 1")) return true;
  }
  return false;
}

// All groups at the top, except the one that contains the agent.
static bool freeze_groups(void) {
  char path[PATH_MAX], membership[1024];
  const char *own = "";
  read_text("/proc/self/cgroup", membership, sizeof membership);
  for (char *lines = membership; lines != NULL;) {
    char *rest = after(split(&lines, '\n'), "0::/");
    if (rest != NULL) own = split(&rest, '/');
  }
  struct directory groups;
  bool all = true;
  make_command_group();
  open_directory(&groups, settings.groups);
  for (const char *name; all && (name = next_name(&groups)) != NULL;) {
    if (equal(name, own)) continue;
    int freezer = open_file(JOIN(path, settings.groups, "/", name, "/cgroup.freeze"), O_WRONLY);
    if (freezer == -ENOTDIR) continue;
    if (freezer >= 0) freezers[freezer_count++] = freezer;
    all = freezer_count < MAXIMUM_GROUPS && sys(write, freezer, "1", 1) == 1 && await_frozen(name);
  }
  close_file(&groups.file);
  return all && freezer_count > 0;
}

// --- Before the guest is saved

// The kernel never changes the boot ID, so a file is mounted over it. It begins with the same content.
static int open_boot_id(void) {
  char path[PATH_MAX], id[64];
  int file = sys(open, JOIN(path, settings.state, "/boot_id"), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0444);
  // The guest was saved before, or has a container image.
  if (file == -EEXIST) return open_file(path, O_WRONLY);
  size_t length = read_text(BOOT_ID, id, sizeof id);
  if (length > 0 && write_fully(file, id, length) == 0 && sys(mount, path, BOOT_ID, NULL, MS_BIND) == 0) return file;
  close_file(&file);
  sys(unlink, path);
  return -1;
}

// The first one that is a device.
static void find_interface(void) {
  char path[PATH_MAX];
  struct directory interfaces;
  *interface.ifr_name = 0;
  open_directory(&interfaces, "/sys/class/net");
  for (const char *name; *interface.ifr_name == 0 && (name = next_name(&interfaces)) != NULL;)
    if (sys(access, JOIN(path, "/sys/class/net/", name, "/device"), F_OK) == 0) JOIN(interface.ifr_name, name);
  close_file(&interfaces.file);
}

static void open_files(void) {
  char path[PATH_MAX], number[16];
  bool has_image = *settings.root != 0;
  files.random = open_file("/dev/urandom", O_RDWR);
  files.socket = sys(socket, AF_INET, SOCK_DGRAM | SOCK_CLOEXEC);
  files.boot_id = open_boot_id();
  files.machine_id = open_file(MACHINE_ID, O_WRONLY);
  files.image_machine_id = has_image ? open_file(JOIN(path, settings.root, MACHINE_ID), O_WRONLY) : -1;
  files.image_hostname = has_image ? open_file(JOIN(path, settings.root, "/etc/hostname"), O_WRONLY) : -1;
  files.hosts = open_file(JOIN(path, settings.root, "/etc/hosts"), O_RDWR);
  files.resolver = equal(settings.renewal, "hold") ? -1 : open_file("/etc/resolv.conf", O_WRONLY);
  find_interface();
  dhcp_client = 0;
  parse_number(read_line(JOIN(path, settings.state, "/dhcp.pid"), number, sizeof number), INT_MAX, &dhcp_client);
}

// While the programs are frozen and a moment longer, the agent comes first, and none of its memory must be faulted in.
static void set_urgent(bool is_urgent) {
  struct sched_param priority = {.sched_priority = is_urgent};
  sys(sched_setscheduler, 0, is_urgent ? SCHED_FIFO | SCHED_RESET_ON_FORK : SCHED_OTHER, &priority);
  if (is_urgent) sys(mlockall, MCL_CURRENT | MCL_ONFAULT);
}

// freeze
void freeze_programs(uint32_t stream, char **) {
  if (is_frozen) return send_result(stream, WORDS("done"));
  if (*settings.renewal == 0) return send_error(stream, -EOPNOTSUPP, "freeze");
  run_hook("before-save");
  if (!freeze_groups()) {
    release_groups();
    start_hook(WORDS("after-save"), true);
    return send_error(stream, -EBUSY, "freeze");
  }
  is_frozen = true;
  open_files();
  // VMs also boot from the template's copy of the disk. With an empty file, each of them makes an ID of its own.
  if (read_text(MACHINE_ID, saved_machine_id, sizeof saved_machine_id) > 0) sys(ftruncate, files.machine_id, 0);
  sys(sync);
  set_urgent(true);
  send_result(stream, WORDS("done"));
}

static void let_programs_run(uint32_t stream) {
  if (release_groups()) send_result(stream, WORDS("done"));
  else send_error(stream, -EIO, "thaw");
  flush_port();
  is_frozen = false;
  int *all[] = {&files.random,           &files.socket,         &files.boot_id, &files.machine_id,
                &files.image_machine_id, &files.image_hostname, &files.hosts,   &files.resolver};
  for (size_t index = 0; index < COUNT_OF(all); index++) close_file(all[index]);
  set_urgent(false);
}

// thaw. It has no effect on a guest that runs, so a node that does not know the state can always send it.
void thaw_programs(uint32_t stream, char **) {
  if (!is_frozen) return send_result(stream, WORDS("done"));
  sys(pwrite64, files.machine_id, saved_machine_id, length_of(saved_machine_id), 0);
  let_programs_run(stream);
  start_hook(WORDS("after-save"), true);
}

// --- In another guest

// Changes the file in place, because it may be mounted elsewhere.
static bool replace_text(int file, const char *const *parts) {
  char text[512];
  long length = length_of(join(text, sizeof text, parts));
  return length > 0 && sys(pwrite64, file, text, length, 0) == length && sys(ftruncate, file, length) == 0;
}

// Writing to /dev/urandom is not enough: the kernel would use the new entropy only at its next reseeding.
static bool reseed(const char *seed) {
  struct {
    int entropy_bits, size;
    char digits[MAXIMUM_SEED + 1];
  } pool;
  pool.size = length_of(JOIN(pool.digits, seed));
  pool.entropy_bits = pool.size * 4;
  return pool.size > 0 && sys(ioctl, files.random, RNDADDENTROPY, &pool) == 0 &&
         sys(ioctl, files.random, RNDRESEEDCRNG) == 0;
}

static bool set_names(const struct identity *identity) {
  // Not every guest has these files.
  if (files.machine_id >= 0) replace_text(files.machine_id, WORDS(identity->machine_id, "\n"));
  if (files.image_machine_id >= 0) replace_text(files.image_machine_id, WORDS(identity->machine_id, "\n"));
  if (files.image_hostname >= 0) replace_text(files.image_hostname, WORDS(identity->hostname, "\n"));
  if (files.hosts >= 0) write_own_name(files.hosts, identity->hostname, identity->address, identity->domain);
  return replace_text(files.boot_id, WORDS(identity->boot_id, "\n")) &&
         sys(sethostname, identity->hostname, length_of(identity->hostname)) == 0;
}

static bool set_mac_address(const char *text) {
  if (length_of(text) != sizeof "00:00:00:00:00:00" - 1) return false;
  interface.ifr_hwaddr.sa_family = ARPHRD_ETHER;
  for (int index = 0; index < 6; index++) {
    int high = hex_digit(text[3 * index]), low = hex_digit(text[3 * index + 1]);
    if (high < 0 || low < 0) return false;
    interface.ifr_hwaddr.sa_data[index] = high << 4 | low;
  }
  return sys(ioctl, files.socket, SIOCSIFHWADDR, &interface) == 0;
}

bool parse_address(const char *text, struct sockaddr *address) {
  char numbers[16], *rest = JOIN(numbers, text);
  *address = (struct sockaddr){.sa_family = AF_INET};
  for (int index = 0; index < 4; index++) {
    long byte;
    if (!parse_number(split(&rest, '.'), UINT8_MAX, &byte)) return false;
    // The first two bytes are the port.
    address->sa_data[2 + index] = byte;
  }
  return rest == NULL;
}

// Does what a DHCP client does with a lease. The kernel removes the old default route together with the old address.
static bool set_lease(const struct identity *lease) {
  struct rtentry route = {.rt_dst.sa_family = AF_INET, .rt_genmask.sa_family = AF_INET, .rt_flags = RTF_UP | RTF_GATEWAY};
  if (!parse_address(lease->gateway, &route.rt_gateway) || !parse_address(lease->address, &interface.ifr_addr) ||
      sys(ioctl, files.socket, SIOCSIFADDR, &interface) != 0 || !parse_address(lease->netmask, &interface.ifr_netmask) ||
      sys(ioctl, files.socket, SIOCSIFNETMASK, &interface) != 0)
    return false;
  long result = sys(ioctl, files.socket, SIOCADDRT, &route);
  return (result == 0 || result == -EEXIST) && files.resolver >= 0;
}

// Returns the step that has failed, or NULL.
static const char *take_identity(const struct identity *identity) {
  long time_ms;
  if (!reseed(identity->seed)) return "seed";
  if (!parse_number(identity->unix_ms, LONG_MAX, &time_ms) || set_clock(time_ms) != 0) return "clock";
  if (!set_names(identity)) return "names";
  if (*identity->mac_address != 0 && !set_mac_address(identity->mac_address)) return "MAC address";
  if (files.resolver >= 0 && *identity->resolver != 0) replace_text(files.resolver, WORDS(identity->resolver));
  if (equal(settings.renewal, "go")) return NULL;
  // It has the lease of the template.
  if (dhcp_client > 1) sys(kill, dhcp_client, SIGKILL);
  if (!equal(settings.renewal, "dhcp") || !set_lease(identity)) run_hook("become-another");
  return NULL;
}

// renew, with the words of `struct identity`. After a failure, the programs stay frozen.
void renew_identity(uint32_t stream, char **words) {
  char boot_id[64];
  // This was done before, but the node does not know that any more. It learns which boot ID the guest got then.
  if (!is_frozen) return send_result(stream, WORDS("done", read_line(BOOT_ID, boot_id, sizeof boot_id)));
  struct identity identity;
  copy(&identity, words, sizeof identity);
  const char *failed_step = take_identity(&identity);
  if (failed_step != NULL) return send_error(stream, -EINVAL, failed_step);
  let_programs_run(stream);
}
