// Starts and ends processes. Everything that may block runs in one, so that the agent keeps answering.
//
// They run in a control group beside the agent's, where they can be frozen. Each command has a group of its own in it,
// which no program can leave by a fork or a new session. Without control groups, or before Linux 5.14, only the
// command's process group can be killed.

#include "agent.h"

#include <linux/sched.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/wait.h>

#define COMMANDS "/blixard-commands"

enum { MAXIMUM_HOOK_WORDS = 4, MAXIMUM_FILES = 1024 };

// --- Control groups

static char *group_path(char path[static PATH_MAX], uint32_t group, const char *file) {
  if (*settings.groups == 0) return join(path, PATH_MAX, WORDS(""));
  return join(path, PATH_MAX, WORDS(settings.groups, COMMANDS "/", group == 0 ? "" : decimal(group).text, file));
}

void make_command_group(void) {
  char path[PATH_MAX];
  sys(mkdir, group_path(path, 0, ""), 0755);
}

// 0: it cannot be created.
static uint32_t make_own_group(void) {
  static uint32_t last;
  char path[PATH_MAX];
  long result;
  // An earlier agent may have left groups.
  do result = sys(mkdir, group_path(path, ++last, ""), 0755);
  while (result == -EEXIST);
  return result == 0 ? last : 0;
}

// The kernel refuses to remove groups that still have processes. A later call removes them.
static void remove_empty_groups(void) {
  char path[PATH_MAX];
  struct directory groups;
  long number;
  open_directory(&groups, group_path(path, 0, ""));
  for (const char *name; (name = next_name(&groups)) != NULL;)
    if (parse_number(name, UINT32_MAX, &number)) sys(unlinkat, groups.file, name, AT_REMOVEDIR);
  close_file(&groups.file);
}

static long fork_into_group(uint32_t group) {
  char path[PATH_MAX];
  int directory = open_file(group_path(path, group, ""), O_RDONLY | O_DIRECTORY);
  struct clone_args arguments = {.flags = CLONE_INTO_CGROUP, .exit_signal = SIGCHLD, .cgroup = directory};
  long child = directory < 0 ? directory : sys(clone3, &arguments, sizeof arguments);
  close_file(&directory);
  // Linux 5.7 is the first that can do it in one step, which is much faster.
  if (child < 0 && (child = sys(fork)) == 0) write_text(group_path(path, 0, "/cgroup.procs"), "0");
  return child;
}

void release_process(const struct stream *stream) {
  static unsigned remaining_groups;
  const struct process *process = &stream->process;
  char path[PATH_MAX];
  if (stream->kind == WORKER) {
    if (!process->has_exited) sys(kill, process->id, SIGTERM);
    return;
  }
  if (!process->has_exited) sys(kill, process->id, SIGKILL);
  bool ends_all = !process->has_exited || process->was_signalled;
  if (ends_all && (process->group == 0 || !write_text(group_path(path, process->group, "/cgroup.kill"), "1")))
    sys(kill, -process->id, SIGKILL);
  if (process->group != 0 && sys(rmdir, group_path(path, process->group, "")) != 0 && ++remaining_groups % 16 == 0)
    remove_empty_groups();
}

void reap_children(void) {
  int status;
  for (long child; (child = sys(wait4, -1, &status, WNOHANG)) > 0;) note_exit(child, status);
}

// --- The new process

// Leaves it only these descriptors, from 0 on. It must not keep the pipes of other streams open.
static void detach(int *files, int count) {
  for (int index = 0; index < count; index++) files[index] = sys(fcntl, files[index], F_DUPFD, count);
  for (int index = 0; index < count; index++) sys(dup3, files[index], index, index == REPORT_FILE ? O_CLOEXEC : 0);
  if (sys(close_range, count, ~0U) != 0)
    for (int file = count; file < MAXIMUM_FILES; file++) sys(close, file);
  sys(setsid);
  block_signals(0);
}

void fail(long error, const char *step) {
  struct failure failure = {.error = error};
  JOIN(failure.step, step);
  if (sys(write, REPORT_FILE, &failure, sizeof failure) == -EBADF)
    complain(WORDS("the program's ", step, error == -ENOENT ? " does not exist\n" : " cannot be used\n"));
  exit_with(GUEST_FAILED);
}

long or_fail(long result, const char *step) {
  if (result < 0) fail(result, step);
  return result;
}

// --- Its descriptors. Each function sets the agent's end and the process's end, and returns 0 or a negative error.

static long connect_pipe(int *reader, int *writer) {
  int ends[2] = {-1, -1};
  long result = sys(pipe2, ends, O_CLOEXEC);
  *reader = ends[0];
  *writer = ends[1];
  return result;
}

// Input and output get a descriptor each, so that they can be closed one after the other.
static long connect_both_ways(struct stream *stream, int *theirs) {
  stream->input.file = sys(fcntl, stream->outputs[0].file, F_DUPFD_CLOEXEC, 0);
  theirs[1] = sys(fcntl, theirs[0], F_DUPFD_CLOEXEC, 0);
  return MINIMUM(0, MINIMUM(stream->input.file, theirs[1]));
}

static long connect_socket(struct stream *stream, int *theirs) {
  int ends[2] = {-1, -1};
  long result = sys(socketpair, AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends);
  stream->outputs[0].file = ends[0];
  theirs[0] = ends[1];
  return result < 0 ? result : connect_both_ways(stream, theirs);
}

static int open_terminal(const char *root) {
  char path[PATH_MAX], terminals[PATH_MAX];
  int terminal = open_file(JOIN(path, root, "/dev/ptmx"), O_RDWR);
  if (terminal >= 0) return terminal;
  // A small guest saves this at its boot.
  sys(mkdir, JOIN(terminals, root, "/dev/pts"), 0755);
  if (terminal == -ENODEV || terminal == -ENOENT) sys(mount, "devpts", terminals, "devpts");
  return open_file(path, O_RDWR);
}

static long connect_terminal(struct stream *stream, int *theirs, const struct launch *launch) {
  int unlocked = 0, terminal = stream->outputs[0].file = open_terminal(launch->is_in_program ? program.root : "");
  if (terminal < 0) return terminal;
  sys(ioctl, terminal, TIOCSPTLCK, &unlocked);
  sys(ioctl, terminal, TIOCSWINSZ, &((struct winsize){launch->rows, launch->columns, 0, 0}));
  if ((theirs[0] = sys(ioctl, terminal, TIOCGPTPEER, O_RDWR | O_NOCTTY | O_CLOEXEC)) < 0) return theirs[0];
  if ((theirs[2] = sys(fcntl, theirs[0], F_DUPFD_CLOEXEC, 0)) < 0) return theirs[2];
  return connect_both_ways(stream, theirs);
}

static long connect_files(struct stream *stream, int *theirs, const struct launch *launch) {
  long result = connect_pipe(&stream->process.report, &theirs[REPORT_FILE]);
  if (result < 0) return result;
  if (launch->connection == TERMINAL) return connect_terminal(stream, theirs, launch);
  if ((result = connect_pipe(&stream->outputs[1].file, &theirs[2])) < 0) return result;
  if (launch->connection == SOCKET) return connect_socket(stream, theirs);
  if ((result = connect_pipe(&stream->outputs[0].file, &theirs[1])) < 0) return result;
  return connect_pipe(&theirs[0], &stream->input.file);
}

bool fork_for_stream(uint32_t id, const struct launch *launch) {
  struct stream *stream = add_stream(id, launch->kind);
  if (stream == NULL) return false;
  int theirs[] = {-1, -1, -1, -1};
  long result = connect_files(stream, theirs, launch);
  if (result == 0) {
    make_command_group();
    if (launch->kind == COMMAND) stream->process.group = make_own_group();
    if (launch->is_in_program) join_processes();
    result = launch->stays_with_agent ? sys(fork) : fork_into_group(stream->process.group);
    if (result == 0) {
      detach(theirs, COUNT_OF(theirs));
      if (launch->connection == TERMINAL) sys(ioctl, 0, TIOCSCTTY, 0);
      return true;
    }
    leave_processes();
  }
  for (size_t index = 0; index < COUNT_OF(theirs); index++) close_file(&theirs[index]);
  if (result < 0) {
    fail_stream(stream, result, "process");
    return false;
  }
  stream->process.id = result;
  int ours[] = {stream->input.file, stream->outputs[0].file, stream->outputs[1].file, stream->process.report};
  for (size_t index = 0; index < COUNT_OF(ours); index++) sys(fcntl, ours[index], F_SETFL, O_NONBLOCK);
  if (launch->has_wide_input) widen_input(stream);
  return false;
}

// --- Hooks: a shell script does what differs between guests

void become_hook(const char *const *words) {
  char script[PATH_MAX];
  const char *arguments[2 + MAXIMUM_HOOK_WORDS + 1] = {"sh", JOIN(script, settings.state, "/hooks")};
  for (int index = 0; index < MAXIMUM_HOOK_WORDS && words[index] != NULL; index++) arguments[2 + index] = words[index];
  fail(sys(execve, "/bin/sh", arguments, WORDS(DEFAULT_PATH)), "hook");
}

int start_hook(const char *const *words, bool stays_with_agent) {
  make_command_group();
  long child = stays_with_agent ? sys(fork) : fork_into_group(0);
  if (child != 0) return child;
  int nothing = open_file("/dev/null", O_RDWR), files[] = {nothing, nothing, nothing};
  detach(files, COUNT_OF(files));
  become_hook(words);
}

bool run_hook(const char *name) {
  int status, child = start_hook(WORDS(name), true);
  return child > 0 && sys(wait4, child, &status) == child && status == 0;
}
