// Runs a user's command. The file `defaults` has words that each end with a zero byte: the user, the directory, and
// then the variables of the environment. It is read for each command, because a guest learns its user while it boots.

#include "agent.h"

#include <sys/utsname.h>

enum { CANNOT_RUN = 126, NOT_FOUND = 127, MAXIMUM_DEFAULTS_BYTES = 1024 * 1024 };

// Only the process of a command fills it.
static char *environment[MAXIMUM_WORDS + 1];

static bool has_same_name(const char *a, const char *b) {
  while (*a != 0 && *a != '=' && *a == *b) a++, b++;
  return *a == *b;
}

static void set_variable(char *assignment) {
  size_t index = 0;
  while (environment[index] != NULL && !has_same_name(environment[index], assignment)) index++;
  if (index == MAXIMUM_WORDS) fail(-E2BIG, "environment");
  environment[index] = assignment;
}

static const char *find_variable(char **variables, const char *prefix) {
  for (; *variables != NULL; variables++)
    if (after(*variables, prefix) != NULL) return after(*variables, prefix);
  return NULL;
}

static void describe_user(const struct user *user) {
  static char home[PATH_MAX], name[256], login[256], shell[PATH_MAX];
  set_variable(JOIN(home, "HOME=", user->home));
  if (*user->name == 0) return;
  set_variable(JOIN(name, "USER=", user->name));
  set_variable(JOIN(login, "LOGNAME=", user->name));
  if (*user->shell != 0) set_variable(JOIN(shell, "SHELL=", user->shell));
}

// Each variable in the file ends with a zero byte. Only root can read it, so this comes before the change of the user.
static char *read_secret_variables(void) {
  char path[PATH_MAX], *variables = allocate(MAXIMUM_DEFAULTS_BYTES);
  if (variables == NULL) fail(-ENOMEM, "process");
  read_text(JOIN(path, program.folder, "/secret-variables"), variables, MAXIMUM_DEFAULTS_BYTES - 1);
  return variables;
}

static void set_variables(char *variables) {
  for (; *variables != 0; variables += length_of(variables) + 1) set_variable(variables);
}

void enter_guest(const char *user_name, const char *directory, bool is_outside) {
  char path[PATH_MAX], *defaults = allocate(MAXIMUM_DEFAULTS_BYTES);
  if (defaults == NULL) fail(-ENOMEM, "process");
  // Two more zero bytes follow, so that a missing file has an empty user and directory.
  size_t length = is_outside ? 0 : read_text(JOIN(path, program.folder, "/defaults"), defaults, MAXIMUM_DEFAULTS_BYTES - 2);
  char *default_directory = defaults + length_of(defaults) + 1;
  char *variables = default_directory + length_of(default_directory) + 1;
  char *secrets = is_outside ? "" : read_secret_variables();
  bool is_first = sys(getpid) == 1;

  set_variable(DEFAULT_PATH);
  if (!is_outside && *program.root != 0) {
    static char host[80];
    struct utsname system;
    sys(uname, &system);
    set_variable(JOIN(host, "HOSTNAME=", system.nodename));
    if (is_first) become_first_process();
    else enter_root();
  }
  or_fail(sys(chdir, "/"), "root");

  struct user user = become_user(*user_name != 0 ? user_name : *defaults != 0 ? defaults : "0");
  // As in Docker, the program itself learns only its user's home.
  describe_user(is_first ? &(struct user){.name = "", .home = user.home} : &user);
  for (char *variable = variables; variable < defaults + length; variable += length_of(variable) + 1)
    set_variable(variable);
  // The image's variables describe the image's user.
  if (*user_name != 0) describe_user(&user);
  set_variables(secrets);

  // As at a login, a missing home is not an error.
  long result = sys(chdir, *default_directory != 0 ? default_directory : user.home);
  if (is_first) or_fail(result, "working directory");
  if (*directory != 0) or_fail(sys(chdir, directory), "directory");
}

// Returns the error.
static long execute(const char *path, char **arguments, char **variables) {
  long error = sys(execve, path, arguments, variables);
  if (error != -ENOEXEC) return error;
  // As execvp does, for a script without a first line. There is a word before all arguments that the callers pass.
  char *before = arguments[-1], *name = arguments[0];
  arguments[-1] = "sh";
  arguments[0] = (char *)path;
  sys(execve, "/bin/sh", arguments - 1, variables);
  arguments[-1] = before;
  arguments[0] = name;
  return error;
}

// Executes a program on the PATH. If that fails, exits as a shell would. `busybox` may be empty.
static _Noreturn void become_program(char **arguments, char **variables, const char *busybox) {
  const char *name = arguments[0], *search_path = find_variable(variables, "PATH=");
  bool is_path = false;
  for (const char *at = name; *at != 0; at++) is_path |= *at == '/';
  if (search_path == NULL) search_path = after(DEFAULT_PATH, "PATH=");

  char directories[4 * PATH_MAX], path[PATH_MAX];
  int status = NOT_FOUND;
  for (char *rest = JOIN(directories, is_path ? "" : search_path); rest != NULL && *name != 0;) {
    const char *directory = split(&rest, ':');
    long error = execute(JOIN(path, directory, *directory == 0 ? "" : "/", name), arguments, variables);
    // A directory on the PATH that the user may not search does not hide that the program is missing.
    if (error != -ENOENT && error != -ENOTDIR && (is_path || sys(access, path, F_OK) == 0)) status = CANNOT_RUN;
  }
  bool is_tool = is_path ? equal(name, "/bin/sh") : *name != 0;
  if (status == NOT_FOUND && is_tool && *busybox != 0) sys(execve, busybox, arguments, variables);

  const char *why = status == NOT_FOUND ? ": the program or its interpreter was not found\n" : ": cannot be executed\n";
  complain(WORDS(name, why));
  exit_with(status);
}

// An image with a shell has the tools that its author wanted.
static const char *find_busybox(bool is_in_container) {
  return is_in_container && sys(access, "/bin/sh", X_OK) == 0 ? "" : settings.busybox;
}

void become_command(char **arguments, char *variable) {
  sys(close_range, REPORT_FILE, ~0U);
  sys(setsid);
  block_signals(0);
  if (*arguments == NULL) say("The image has no ENTRYPOINT or CMD. Give the VM a command."), exit_with(GUEST_FAILED);
  if (variable != NULL) set_variable(variable);
  enter_guest("", "", false);
  become_program(arguments, environment, sys(getpid) == 1 ? "" : find_busybox(true));
}

void enter_program(const char *user, char **arguments, char **variables) {
  sys(close, REPORT_FILE);
  for (; *variables != NULL; variables++)
    if (after(*variables, "TERM=") != NULL) set_variable(*variables);
  join_processes();
  if (program.is_joined) continue_in_child();
  enter_guest(user, "", false);
  if (program.is_joined) end_with_parent();
  become_program(arguments, environment, find_busybox(true));
}

void become_init(char **arguments, char **variables) {
  continue_in_child();
  become_program(arguments, variables, "");
}

// The account of a service has a shell that only refuses the login, so containers get the usual one.
static _Noreturn void become_shell(bool is_in_container, const char *busybox) {
  const char *shell = find_variable(environment, "SHELL=");
  if (!is_in_container && shell != NULL) sys(execve, shell, WORDS(shell, "-l"), environment);
  char *words[] = {"", "sh", NULL};
  become_program(words + 1, environment, busybox);
}

// run USER DIRECTORY PLACE COLUMNS ROWS COUNT VARIABLE… ARGUMENT… → WAIT_STATUS
// PLACE is "outside" or empty. Without columns, there is no terminal. Without arguments, it runs a shell.
void run_command(uint32_t stream, char **words) {
  long columns, rows, count, given = 0;
  char **variables = words + 6;
  while (variables[given] != NULL) given++;
  if (!parse_number(words[3], UINT16_MAX, &columns) || !parse_number(words[4], UINT16_MAX, &rows) ||
      !parse_number(words[5], given, &count))
    return send_error(stream, -EINVAL, "request");
  bool is_outside = equal(words[2], "outside"), is_in_container = !is_outside && *program.root != 0;
  struct launch launch = {
      .kind = COMMAND,
      .connection = columns > 0 ? TERMINAL : PIPES,
      .columns = columns,
      .rows = rows,
      .is_in_program = !is_outside,
  };
  if (!fork_for_stream(stream, &launch)) return;

  if (columns > 0) set_variable("TERM=xterm");
  enter_guest(words[0], words[1], is_outside);
  for (long index = 0; index < count; index++) set_variable(variables[index]);
  const char *busybox = find_busybox(is_in_container);
  if (count == given) become_shell(is_in_container, busybox);
  become_program(variables + count, environment, busybox);
}
