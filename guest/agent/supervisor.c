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
#include <time.h>

enum { RUNNING = -1, FAILED = GUEST_FAILED << 8, LOOK_INTERVAL_MS = 20, MAXIMUM_GRACE_SECONDS = 86400 };
// The end of a program is due to a kill for lack of memory only if it follows within this time. The kernel counts the
// kill before it frees the memory, which takes longer in a large guest. A program that exits may also do so by itself.
enum { EXIT_AFTER_KILL_MS = 3000, SIGNAL_AFTER_KILL_MS = 10000, FREED_BYTES_PER_MS = 4 << 20 };

static const uint64_t awaited_signals = SIGNAL_BIT(SIGCHLD) | SIGNAL_BIT(SIGTERM);

static struct {
  const char *folder, *group;
  int stop_signal, process;
  // On the monotonic clock. 0: nobody has asked for a stop.
  long deadline_ms;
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
  if (kills > run.memory_kills) run.memory_kill_ms = now_ms(CLOCK_MONOTONIC);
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
  return run.memory_kill_ms != 0 && now_ms(CLOCK_MONOTONIC) - run.memory_kill_ms <= limit_ms;
}

// The file `stop` has the seconds that the program gets, maybe with tenths. A later request can only shorten them.
static void read_stop_request(void) {
  char path[PATH_MAX], text[32], *rest = read_line(JOIN(path, run.folder, "/stop"), text, sizeof text);
  long seconds, tenths = 0;
  if (!parse_number(split(&rest, '.'), MAXIMUM_GRACE_SECONDS, &seconds)) return;
  parse_number(split(&rest, '.'), 9, &tenths);
  long deadline_ms = now_ms(CLOCK_MONOTONIC) + seconds * 1000 + tenths * 100;
  if (run.deadline_ms == 0 || deadline_ms < run.deadline_ms) run.deadline_ms = deadline_ms;
}

// Waits for a change of the process or its memory, or a request to stop, at most this long.
// Returns whether there is time left.
static bool await_news(long limit_ms) {
  long left_ms = run.deadline_ms == 0 ? limit_ms : run.deadline_ms - now_ms(CLOCK_MONOTONIC);
  if (left_ms <= 0) return false;
  struct pollfd sources[] = {{run.signals, POLLIN, 0}, {run.memory_events, POLLPRI, 0}};
  sys(poll, sources, COUNT_OF(sources), MINIMUM(left_ms, limit_ms));
  if (sources[1].revents != 0) read_memory_events();
  struct signalfd_siginfo signal;
  if (sys(read, run.signals, &signal, sizeof signal) > 0 && signal.ssi_signo == SIGTERM) read_stop_request();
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
  return status == RUNNING ? FAILED : status;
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
  for (; run.deadline_ms == 0; await_news(INT_MAX)) {
    int status = read_status(WNOHANG);
    if (status != RUNNING) return status;
  }
  return stop_program();
}

static long start_process(char **command, char **environment) {
  int group = open_file(run.group, O_RDONLY | O_DIRECTORY);
  struct clone_args arguments = {
      .flags = CLONE_NEWPID | CLONE_NEWNS | CLONE_NEWIPC | CLONE_NEWCGROUP | CLONE_INTO_CGROUP,
      .exit_signal = SIGCHLD,
      .cgroup = group,
  };
  long process = group < 0 ? group : sys(clone3, &arguments, sizeof arguments);
  if (process != 0) return process;
  reset_signals();
  block_signals(0);
  sys(setsid);
  sys(execve, command[0], command, environment);
  exit_with(GUEST_FAILED);
}

static bool write_file(const char *name, const char *const *parts) {
  char path[PATH_MAX], text[64];
  int file = open_file(JOIN(path, run.folder, name), O_WRONLY | O_CREAT | O_TRUNC);
  bool is_written = write_fully(file, text, length_of(join(text, sizeof text, parts))) == 0;
  close_file(&file);
  return is_written;
}

bool supervise(const char *folder, const char *group, const char *stop_signal, char **command, char **environment) {
  char path[PATH_MAX];
  long signal;
  if (!parse_number(stop_signal, NSIG - 1, &signal)) return false;
  run.folder = folder;
  run.group = group;
  run.stop_signal = signal;
  // A request is written before its signal is sent. In this order, none is missed.
  block_signals(awaited_signals);
  run.signals = sys(signalfd4, -1, &awaited_signals, sizeof awaited_signals, SFD_NONBLOCK | SFD_CLOEXEC);
  if (run.signals < 0) return false;
  write_file("/supervisor", WORDS(decimal(sys(getpid)).text, "\n"));
  read_stop_request();

  sys(mkdir, group, 0755);
  run.memory_events = open_file(JOIN(path, group, "/memory.events"), O_RDONLY);
  run.memory_kills = count_memory_kills();
  run.process = start_process(command, environment);
  if (run.process < 0) complain(WORDS("the program cannot be started: error ", decimal(-run.process).text, "\n"));
  int status = run.process < 0 ? FAILED : await_end();
  sys(unlink, JOIN(path, folder, "/process"));
  sys(unlink, JOIN(path, folder, "/supervisor"));
  return write_file("/status", WORDS(decimal(status).text, has_lacked_memory(status) ? " true\n" : " false\n"));
}
