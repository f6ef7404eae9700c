// Runs the program of a container image once, as process 1 in namespaces of its own, and stops it on request.
//
// The kernel drops a signal for which process 1 has no handler, and kills all other processes when process 1 ends. Both
// would spoil a stop. So from the request on, the supervisor traces process 1, and holds it where an ordinary process
// would have ended. The processes that are left then get the stop signal and the remaining time.

#include "agent.h"

#include <linux/sched.h>
#include <poll.h>
#include <signal.h>
#include <sys/ptrace.h>
#include <sys/signalfd.h>
#include <sys/sysinfo.h>
#include <sys/wait.h>

enum { RUNNING = -1, NOT_STARTED = GUEST_FAILED << 8, LOOK_INTERVAL_MS = 20 };
// The end of a program is due to a kill for lack of memory only if it follows within this time. The kernel counts the
// kill before it frees the memory, which takes longer in a large guest. A program that exits may also do so by itself.
enum { EXIT_AFTER_KILL_MS = 3000, SIGNAL_AFTER_KILL_MS = 10000, FREED_BYTES_PER_MS = 4 << 20 };

static const uint64_t awaited_signals = SIGNAL_BIT(SIGCHLD) | SIGNAL_BIT(SIGTERM);

static struct {
  const struct kept *kept;
  // The path of the program's control group. It is empty if the guest has none.
  char group[PATH_MAX];
  int stop_signal, process;
  // Descriptors for the awaited signals, and for `memory.events` of the group.
  int signals, memory_events;
  // The group has had this many kills for lack of memory, and this run has seen the last one at this time. 0: none.
  uint64_t memory_kills;
  long memory_kill_ms;
} run;

// A read through this descriptor also ends its event.
static uint64_t count_memory_kills(void) {
  char events[256] = "";
  sys(pread64, run.memory_events, events, sizeof events - 1, 0);
  return find_number(events, "oom_kill ", 10);
}

static void read_memory_events(void) {
  uint64_t kills = count_memory_kills();
  if (kills > run.memory_kills) run.memory_kill_ms = uptime_ms();
  run.memory_kills = kills;
}

static bool has_lacked_memory(int status) {
  // A shell or an init reports with this exit code that its child was killed.
  if (WIFSIGNALED(status) ? WTERMSIG(status) != SIGKILL : WEXITSTATUS(status) != 128 + SIGKILL) return false;
  struct sysinfo guest;
  sys(sysinfo, &guest);
  long limit_ms = WIFSIGNALED(status) ? SIGNAL_AFTER_KILL_MS : EXIT_AFTER_KILL_MS;
  limit_ms += guest.totalram / FREED_BYTES_PER_MS;
  read_memory_events();
  return run.memory_kill_ms != 0 && uptime_ms() - run.memory_kill_ms <= limit_ms;
}

// Waits for a change of the process or its memory, or a request to stop, at most this long.
// Returns whether there is time left.
static bool await_news(long limit_ms) {
  long left_ms = run.kept->deadline_ms == 0 ? limit_ms : run.kept->deadline_ms - uptime_ms();
  if (left_ms <= 0) return false;
  struct pollfd sources[] = {{run.signals, POLLIN, 0}, {run.memory_events, POLLPRI, 0}};
  sys(poll, sources, COUNT_OF(sources), MINIMUM(left_ms, limit_ms));
  if (sources[1].revents != 0) read_memory_events();
  struct signalfd_siginfo signal;
  sys(read, run.signals, &signal, sizeof signal);
  return true;
}

static int read_status(int options) {
  int status;
  return sys(wait4, run.process, &status, options) == run.process ? status : RUNNING;
}

static bool has_default_action(int signal) {
  char path[PATH_MAX], status[4096];
  read_text(JOIN(path, "/proc/", decimal(run.process).text, "/status"), status, sizeof status);
  return ((find_number(status, "SigCgt:", 16) | find_number(status, "SigIgn:", 16)) & SIGNAL_BIT(signal)) == 0;
}

// Sends the signal to the other processes of the program, and returns whether there are any. Commands are not among them.
static bool signal_others(int signal) {
  static char list[256 * 1024];
  char path[PATH_MAX];
  bool has_others = false;
  long process;
  read_text(JOIN(path, run.group, "/cgroup.procs"), list, sizeof list);
  for (char *lines = list; parse_number(split(&lines, '\n'), INT_MAX, &process);)
    if (process != run.process && process != 0) has_others |= sys(kill, process, signal) == 0;
  return has_others;
}

static int kill_program(void) {
  int status;
  sys(kill, run.process, SIGKILL);
  do sys(ptrace, PTRACE_CONT, run.process);
  while ((status = read_status(0)) != RUNNING && WIFSTOPPED(status));
  return status == RUNNING ? NOT_STARTED : status;
}

static int stop_program(void) {
  sys(ptrace, PTRACE_SEIZE, run.process, 0, PTRACE_O_TRACEEXIT);
  sys(kill, run.process, run.stop_signal);
  do {
    for (int status; (status = read_status(WNOHANG)) != RUNNING;) {
      if (!WIFSTOPPED(status)) return status;
      int event = status >> 16, signal = event == 0 ? WSTOPSIG(status) : 0;
      bool dies_of_signal = signal == run.stop_signal && has_default_action(signal);
      if (!dies_of_signal && event != PTRACE_EVENT_EXIT) {
        sys(ptrace, PTRACE_CONT, run.process, 0, signal);
        continue;
      }
      for (int next = run.stop_signal; signal_others(next) && await_news(LOOK_INTERVAL_MS);) next = 0;
      status = kill_program();
      return dies_of_signal ? signal : status;
    }
  } while (await_news(INT_MAX));
  return kill_program();
}

static int await_end(void) {
  for (; run.kept->deadline_ms == 0; await_news(INT_MAX)) {
    int status = read_status(WNOHANG);
    if (status != RUNNING) return status;
  }
  return stop_program();
}

// Returns when the process has become the program, or has ended.
static long start_process(char **command, char *variable) {
  int group = open_file(run.group, O_RDONLY | O_DIRECTORY);
  struct clone_args arguments = {
      .flags = CLONE_NEWPID | CLONE_NEWNS | CLONE_NEWIPC | CLONE_NEWCGROUP | CLONE_VFORK | (group < 0 ? 0 : CLONE_INTO_CGROUP),
      .exit_signal = SIGCHLD,
      .cgroup = group < 0 ? 0 : group,
  };
  long process = sys(clone3, &arguments, sizeof arguments);
  if (process == 0) become_command(command, variable);
  close_file(&group);
  return process;
}

static int start_check(void (*check)(struct kept *, plan_part), struct kept *kept, plan_part part) {
  int child = sys(fork);
  if (child != 0) return child;
  check(kept, part);
  exit_with(0);
}

char *group_of_program(char path[static PATH_MAX], const char *name) {
  return join(path, PATH_MAX, *settings.groups == 0 ? WORDS("") : WORDS(settings.groups, "/program-", name));
}

int supervise(struct kept *kept, plan_part part, char *variable) {
  char path[PATH_MAX];
  run = (typeof(run)){.kept = kept, .stop_signal = number_at(find_record(part, "stop-signal"), 0)};
  if (!choose_program(kept->name)) return NOT_STARTED;
  sys(mkdir, group_of_program(run.group, kept->name), 0755);
  run.signals = sys(signalfd4, -1, &awaited_signals, sizeof awaited_signals, SFD_NONBLOCK | SFD_CLOEXEC);
  run.memory_events = open_file(JOIN(path, run.group, "/memory.events"), O_RDONLY);
  run.memory_kills = count_memory_kills();
  int status = NOT_STARTED, checks[2] = {0, 0};
  kept->process = run.process = start_process(find_record(part, "command"), variable);
  kept->started_ms = uptime_ms();
  if (run.process < 0) {
    say("the program cannot be started: error ", decimal(-run.process).text);
  } else {
    enter_phase(kept, STARTING);
    checks[0] = start_check(check_readiness, kept, part);
    if (find_record(part, "live-check") != NULL) checks[1] = start_check(check_liveness, kept, part);
    status = await_end();
  }
  kept->ended_ms = uptime_ms();
  for (size_t index = 0; index < COUNT_OF(checks); index++)
    if (checks[index] > 0 && sys(kill, checks[index], SIGKILL) == 0) sys(wait4, checks[index]);
  kept->process = 0;
  if (kept->phase == READY) kept->phase = STARTING;
  sys(unlink, JOIN(path, program.folder, "/process"));
  kept->lacked_memory = has_lacked_memory(status);
  close_file(&run.signals);
  close_file(&run.memory_events);
  return status;
}
