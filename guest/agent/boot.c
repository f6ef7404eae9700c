// Process 1 of a guest with a container image. It carries out the plan: it gives each program a keeper when the
// program's turn has come, and stops the keepers that the plan no longer has. In the end, it reports why, and powers off.
//
// It remembers no request. After each signal, it compares the stored plan with the table of programs.

#include "agent.h"

#include <linux/reboot.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <time.h>

// The port for output has room for this many writes.
enum { OUTPUT_QUEUE_LENGTH = 128, LOOK_FOR_SECRETS_MS = 20, LONGEST_GRACE_MS = 24 * 3600 * 1000 };

struct guest *guest;

static const uint64_t awaited_signals = SIGNAL_BIT(SIGCHLD) | SIGNAL_BIT(SIGHUP) | SIGNAL_BIT(SIGUSR2);
static char marks[256];
static int agent;
static bool has_output_port;

#define FOR_EACH_PROGRAM(part, plan) for (plan_part part = plan; (part = next_program(part)) != NULL;)

void wake_guest(void) {
  sys(kill, 1, SIGHUP);
}

static void shorten(long *deadline_ms, long new_ms) {
  if (*deadline_ms == 0 || new_ms < *deadline_ms) *deadline_ms = new_ms;
}

void stop_guest(long grace_ms) {
  shorten(&guest->deadline_ms, uptime_ms() + (grace_ms < 0 ? guest->grace_ms : grace_ms));
  wake_guest();
}

struct kept *find_kept(const char *name) {
  FOR_EACH_KEPT(kept) if (equal(kept->name, name)) return kept;
  return NULL;
}

static bool has_file(const char *name) {
  char path[PATH_MAX];
  return sys(access, JOIN(path, settings.state, name), F_OK) == 0;
}

static void add_mark(const char *name) {
  long time_ms = uptime_ms();
  size_t known = length_of(marks);
  join(marks + known, sizeof marks - known,
       WORDS(" ", name, "=", decimal(time_ms / 1000).text, ".", decimal(1000 + time_ms % 1000).text + 1));
}

// --- The programs

// The words are NAME ID ready|completed, for any number of programs. A program that has completed also counts as ready.
static bool have_reached(char **words) {
  for (; words != NULL && words[0] != NULL; words += 3) {
    const struct kept *kept = find_kept(words[0]);
    if (kept == NULL || !equal(kept->id, words[1])) return false;
    if (kept->phase != COMPLETED && (kept->phase != READY || !equal(words[2], "ready"))) return false;
  }
  return true;
}

static void stop_keeper(struct kept *kept, long deadline_ms) {
  *kept->id = 0;
  shorten(&kept->deadline_ms, deadline_ms);
  if (kept->keeper != 0) sys(kill, kept->keeper, SIGTERM);
}

// Returns NULL if the table is full, because removed programs are still ending.
static struct kept *add_kept(const char *name) {
  for (struct kept *kept = guest->programs; kept < guest->programs + MAXIMUM_PROGRAMS; kept++) {
    if (*kept->name != 0) continue;
    *kept = (struct kept){.status = SIGTERM};
    JOIN(kept->name, name);
    return kept;
  }
  return NULL;
}

static void advance_program(plan_part plan, plan_part part) {
  const char *name = (*part)[1], *id = (*part)[2];
  struct kept *kept = find_kept(name) ?: add_kept(name);
  if (kept == NULL || equal(kept->id, id) || !have_reached(find_record(part, "after"))) return;
  if (kept->keeper != 0) return stop_keeper(kept, uptime_ms() + guest->grace_ms);
  bool is_from_boot = equal(kept->boot_id, id);
  *kept->boot_id = 0;
  kept->phase = PREPARING;
  kept->deadline_ms = kept->failures = 0;
  JOIN(kept->id, id);
  int keeper = sys(fork);
  if (keeper == 0) keep_program(kept, plan, part, is_from_boot);
  if (keeper < 0) *kept->id = 0;
  else kept->keeper = keeper;
}

static bool is_planned(plan_part plan, const char *name) {
  FOR_EACH_PROGRAM(part, plan) if (equal((*part)[1], name)) return true;
  return false;
}

static void report_readiness(void) {
  char path[PATH_MAX];
  if (guest->is_unchecked) add_mark("unchecked");
  guest->is_ready = create_text(JOIN(path, settings.state, "/ready"), marks);
  // The agent looks for the file whenever it gets this signal.
  sys(kill, agent, SIGCHLD);
}

static void follow_plan(plan_part plan) {
  guest->grace_ms = number_at(find_record(plan, "grace"), 0);
  guest->names_programs |= find_record(plan, "names-programs") != NULL;
  FOR_EACH_KEPT(kept) {
    if (is_planned(plan, kept->name)) continue;
    stop_keeper(kept, uptime_ms() + guest->grace_ms);
    if (kept->keeper != 0) continue;
    char path[PATH_MAX];
    sys(rmdir, group_of_program(path, kept->name));
    *kept->name = 0;
  }
  FOR_EACH_PROGRAM(part, plan) advance_program(plan, part);
  if (!guest->is_ready && have_reached(find_record(plan, "ready-after"))) report_readiness();
}

// A negative time does not limit the wait.
static void await_signal(long limit_ms) {
  struct timespec limit = {0, limit_ms * 1000000};
  // The power button sends this signal. The node ends the guest when its time is over.
  if (sys(rt_sigtimedwait, &awaited_signals, NULL, limit_ms < 0 ? NULL : &limit, sizeof awaited_signals) == SIGUSR2)
    stop_guest(LONGEST_GRACE_MS);
  for (long child; (child = sys(wait4, -1, NULL, WNOHANG)) > 0;)
    FOR_EACH_KEPT(kept) if (kept->keeper == child) kept->keeper = 0;
}

// --- The end

static void stop_programs(void) {
  for (;; await_signal(-1)) {
    bool has_keepers = false;
    FOR_EACH_KEPT(kept) {
      stop_keeper(kept, guest->deadline_ms);
      has_keepers |= kept->keeper != 0;
    }
    if (!has_keepers) return;
  }
}

// The host keeps the last bytes of the agent's port while no daemon runs. The output of programs never gets there.
static _Noreturn void end_guest(const struct kept *cause, bool is_stopped) {
  char line[1024], boot_id[64], host[80];
  const char *name = guest->names_programs && !is_stopped ? cause->name : "";
  sys(kill, -1, SIGKILL);
  // The agent's end frees the port.
  if (agent > 0) sys(wait4, agent);
  // A process that only has the namespaces of a guest would wait for all disks of its host.
  if (*settings.port == 0) sys(sync);
  // A short program ends before the agent reports the boot, so this has the words of that report too.
  JOIN(line, "\n{\"type\":\"exit\",\"code\":", decimal(WEXITSTATUS(cause->status)).text, ",\"signal\":",
       decimal(WTERMSIG(cause->status)).text, ",\"outOfMemory\":", cause->lacked_memory ? "true" : "false",
       ",\"stopped\":", is_stopped ? "true" : "false", ",\"program\":\"", name, "\",\"boot\":[\"",
       read_line(BOOT_ID, boot_id, sizeof boot_id), "\",\"", decimal(uptime_ms()).text, "\",\"", marks, "\"]}\n");
  write_fully(*settings.port == 0 ? await_port(AGENT_PORT, O_WRONLY) : 0, line, length_of(line));
  // The program's last line may lack its line break.
  JOIN(line, "\n", read_line("/proc/sys/kernel/hostname", host, sizeof host), ": the program ", name, *name == 0 ? "" : " ",
       describe_status(cause->status), "\n");
  write_fully(1, line, length_of(line));
  // The kernel cannot wait until a port has sent everything, but it waits for room. A carriage return shows nothing.
  for (int count = 0; has_output_port && count < OUTPUT_QUEUE_LENGTH; count++) write_fully(1, "\r", 1);
  // This waits until the console has sent all output.
  sys(ioctl, 2, TCSBRK, 1);
  sys(reboot, LINUX_REBOOT_MAGIC1, LINUX_REBOOT_MAGIC2, LINUX_REBOOT_CMD_POWER_OFF);
  exit_with(GUEST_FAILED);
}

// --- The beginning

// The serial console carries a few hundred kilobytes a second, so the node offers a port for the log. The kernel
// announces that one before the agent's.
static void open_log(void) {
  int port = await_port(AGENT_PORT, O_PATH);
  close_file(&port);
  has_output_port = sys(dup2, port = find_port("org.blixard.output", O_WRONLY), 1) == 1;
  close_file(&port);
}

static void prepare_guest(void) {
  char path[PATH_MAX], boot_id[64];
  // If memory runs out, the guest's own processes come last. With -1000, the kernel would panic in the end.
  write_text("/proc/self/oom_score_adj", "-999");
  // Then each program's control group counts its kills.
  if (*settings.groups != 0) write_text(JOIN(path, settings.groups, "/cgroup.subtree_control"), "+memory");
  // A guest from a template gets another boot ID. The kernel never changes it, so this file hides it.
  read_text(BOOT_ID, boot_id, sizeof boot_id);
  if (create_text(JOIN(path, settings.state, "/boot_id"), boot_id)) sys(mount, path, BOOT_ID, NULL, MS_BIND);
  open_events();
  if (*settings.port == 0) open_log();
}

static bool prepare_programs(plan_part plan) {
  if (!store_plan() || !run_steps(plan, "boot")) return false;
  guest->grace_ms = number_at(find_record(plan, "grace"), 0);
  FOR_EACH_PROGRAM(part, plan) {
    struct kept *kept = add_kept((*part)[1]);
    if (kept == NULL || !run_steps(part, "activate")) return false;
    JOIN(kept->boot_id, (*part)[2]);
  }
  return find_kept(MAIN_PROGRAM) != NULL;
}

static void start_agent(plan_part plan) {
  char path[PATH_MAX], **ports = find_record(plan, "telemetry");
  // Programs find the ports open when they start.
  listen_for_telemetry(ports == NULL ? "" : *ports);
  if ((agent = sys(fork)) != 0) return listen_for_telemetry("");
  // The agent freezes all other control groups while the guest is saved or restored.
  if (*settings.groups != 0) write_text(JOIN(path, settings.groups, "/cgroup.procs"), "0");
  exit_with(serve());
}

void boot_guest(void) {
  reset_signals();
  block_signals(awaited_signals | SIGNAL_BIT(SIGPIPE));
  sys(umask, 022);
  guest = (void *)sys(mmap, NULL, sizeof *guest, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  JOIN(marks, settings.marks);
  prepare_guest();
  int file = open_file(settings.plan, O_RDONLY);
  plan_part plan = read_plan(file);
  close_file(&file);
  if (plan == NULL) complain(WORDS("the guest has no plan that it can read\n"));
  if (plan == NULL || !prepare_programs(plan)) end_guest(&(struct kept){.status = GUEST_FAILED << 8}, false);
  start_agent(plan);
  while (find_record(plan, "awaits-secrets") != NULL && !has_file("/has-secrets") && guest->deadline_ms == 0)
    await_signal(LOOK_FOR_SECRETS_MS);
  add_mark("agent");
  for (; guest->deadline_ms == 0; await_signal(-1))
    if ((plan = load_plan()) != NULL) follow_plan(plan);
  stop_programs();
  end_guest(guest->cause ?: find_kept(MAIN_PROGRAM), guest->cause == NULL);
}
