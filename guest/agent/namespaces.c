// How a process gets into a program of a container image: as its process 1, or beside that one. README.md lists the files
// in a program's folder.
//
// The guest prepares each root in its own mount namespace, as a shared mount. So what it mounts there later, such as a
// volume, also appears in the program's namespace. And it sees what a user mounts there, before it takes a disk away.

#include "agent.h"

#include <sched.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>

enum { MAXIMUM_OPTIONS_BYTES = 128 * 1024, HIGHEST_OOM_SCORE = 1000 };

struct program program;

static char options[MAXIMUM_OPTIONS_BYTES];
static size_t options_length;

#define FOR_EACH_OPTION(value, prefix) \
  for (char *option = options, *value; option < options + options_length; option += length_of(option) + 1) \
    if ((value = after(option, prefix)) != NULL)

static char *in_folder(char path[static PATH_MAX], const char *name) {
  return join(path, PATH_MAX, WORDS(program.folder, name));
}

bool choose_program(const char *name) {
  program.is_joined = false;
  JOIN(program.folder, settings.state);
  *program.root = 0;
  if (*name == 0 && *settings.root == 0) return true;
  JOIN(program.folder, settings.state, "/programs/", *name == 0 ? MAIN_PROGRAM : name);
  return sys(access, in_folder(program.root, "/root"), F_OK) == 0;
}

static bool has_option(const char *name) {
  FOR_EACH_OPTION(rest, name) if (*rest == 0) return true;
  return false;
}

static void read_options(void) {
  char path[PATH_MAX];
  options_length = read_text(in_folder(path, "/options"), options, sizeof options);
}

static _Noreturn void refuse_option(const char *kind, const char *name, long error) {
  const char *why = error == -ENOENT ? "the guest's kernel does not have it" : "the guest's kernel refuses its value";
  complain(WORDS("the ", kind, " ", name, " cannot be set: ", why, "\n"));
  exit_with(GUEST_FAILED);
}

// limit NAME NUMBER SOFT HARD. A value that is not a number means "unlimited".
static void set_limits(void) {
  FOR_EACH_OPTION(value, "limit ") {
    char text[128], *rest = JOIN(text, value), *name = split(&rest, ' ');
    long resource = -1, soft = RLIM_INFINITY, hard = RLIM_INFINITY;
    parse_number(split(&rest, ' '), INT_MAX, &resource);
    parse_number(split(&rest, ' '), LONG_MAX, &soft);
    parse_number(split(&rest, ' '), LONG_MAX, &hard);
    long result = sys(setrlimit, resource, &((struct rlimit){soft, hard}));
    if (result < 0) refuse_option("ulimit", name, result);
  }
}

// sysctl NAME=VALUE. Some belong to the namespace of the process that writes them.
static void set_sysctls(void) {
  FOR_EACH_OPTION(setting, "sysctl ") {
    char text[PATH_MAX], path[PATH_MAX], *value = JOIN(text, setting), *name = split(&value, '=');
    for (char *at = JOIN(path, "/proc/sys/", name); *at != 0; at++)
      if (*at == '.') *at = '/';
    int file = open_file(path, O_WRONLY);
    long result = file < 0 ? file : value == NULL ? -EINVAL : write_fully(file, value, length_of(value));
    if (result < 0) refuse_option("sysctl", name, result);
    close_file(&file);
  }
}

void become_first_process(void) {
  char path[PATH_MAX], process[32] = "/proc/";
  read_options();
  write_text("/proc/self/oom_score_adj", "0");
  set_sysctls();
  set_limits();
  // Programs open their output again as /dev/stdout, also after they have changed their user.
  sys(fchmod, 1, 0666);
  sys(readlink, "/proc/self", process + length_of(process), sizeof process - sizeof "/proc/");
  int folder = or_fail(open_file(program.folder, O_PATH), "root");

  or_fail(sys(chdir, program.root), "root");
  // What is mounted there belongs to this namespace alone.
  or_fail(sys(mount, NULL, "proc", NULL, MS_PRIVATE), "/proc");
  sys(mount, NULL, "sys", NULL, MS_PRIVATE);
  or_fail(sys(mount, "proc", "proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC), "/proc");
  // A guest from a template gets another boot ID through this file.
  sys(mount, JOIN(path, settings.state, "/boot_id"), "." BOOT_ID, NULL, MS_BIND);
  sys(mount, "cgroup", "sys/fs/cgroup", "cgroup2", MS_NOSUID | MS_NODEV | MS_NOEXEC);
  if (has_option("read-only")) or_fail(sys(mount, NULL, ".", NULL, MS_REMOUNT | MS_BIND | MS_RDONLY), "root");
  // pivot_root does not work in an initramfs. After chroot alone, those who join the namespace would get the old root.
  or_fail(sys(mount, ".", "/", NULL, MS_MOVE), "root");
  or_fail(sys(chroot, "."), "root");
  or_fail(sys(symlinkat, process, folder, "process"), "root");
}

static long join_namespace(const char *path) {
  int file = open_file(path, O_RDONLY);
  long result = file < 0 ? file : sys(setns, file, 0);
  close_file(&file);
  return result;
}

void join_processes(void) {
  char path[PATH_MAX];
  program.is_joined = *program.root != 0 && join_namespace(in_folder(path, "/process/ns/pid")) == 0;
}

void leave_processes(void) {
  if (program.is_joined) join_namespace("/proc/self/ns/pid");
}

// The kernel kills the largest process, which is usually the service, even if a command has taken the last memory. So a
// command counts as larger by all that was in use when it began. A service that has grown more than it is still killed.
static void take_blame_for_memory(void) {
  char figures[256];
  read_text("/proc/meminfo", figures, sizeof figures);
  uint64_t total = find_number(figures, "MemTotal:", 10), available = find_number(figures, "MemAvailable:", 10);
  if (available < total)
    write_text("/proc/self/oom_score_adj", decimal((total - available) * HIGHEST_OOM_SCORE / total).text);
}

void enter_root(void) {
  char path[PATH_MAX];
  read_options();
  take_blame_for_memory();
  set_limits();
  if (!program.is_joined) return (void)or_fail(sys(chroot, program.root), "root");
  join_namespace(in_folder(path, "/process/ns/ipc"));
  join_namespace(in_folder(path, "/process/ns/cgroup"));
  or_fail(join_namespace(in_folder(path, "/process/ns/mnt")), "root");
}

void continue_in_child(void) {
  uint64_t all = ~0UL;
  block_signals(all);
  long child = or_fail(sys(fork), "process");
  if (child == 0) {
    // A shell cannot return its terminal to a process group whose leader is outside its namespace.
    int earlier, own = sys(getpid);
    if (sys(ioctl, 0, TIOCGPGRP, &earlier) == 0 && sys(setpgid, 0, 0) == 0) sys(ioctl, 0, TIOCSPGRP, &own);
    return block_signals(0);
  }
  for (int status;;) {
    long signal = sys(rt_sigtimedwait, &all, NULL, NULL, sizeof all), ended;
    if (signal > 0 && signal != SIGCHLD) sys(kill, child, signal);
    while ((ended = sys(wait4, -1, &status, WNOHANG)) > 0)
      if (ended == child) exit_with(WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status));
  }
}

void end_with_parent(void) {
  sys(prctl, PR_SET_PDEATHSIG, SIGKILL);
}
