// The parts of the agent. README.md says how they work together.
#pragma once

#include "system.h"

#include <poll.h>

// --- main.c

// From the command line. Texts that are not given are empty.
extern struct settings {
  // Empty: the virtio-serial port. "-": standard input, which must be a socket.
  const char *port;
  // A directory in memory with the files `hooks`, `defaults` and `ready`.
  const char *state;
  // The root of the first program of a container image.
  const char *root;
  // Where control groups of version 2 are mounted.
  const char *groups;
  // Has the programs that the guest lacks.
  const char *busybox;
  // TCP ports on 127.0.0.1, separated by commas.
  const char *telemetry;
  // "go", "dhcp" or "hold": see renewal.c. Empty: the guest cannot become a template.
  const char *renewal;
  // Only for `boot`: the file with the first plan, and the marks of the boot so far.
  const char *plan, *marks;
} settings;

// Called by start.c. Returns the exit code.
int dispatch(long count, char **arguments, char **environment);
int serve(void);

// --- port.c: sessions and frames

enum frame_type { OPEN = 1, STARTED, DATA, END, CREDIT, SIGNAL, RESIZE, RESULT, CLOSE };

struct header {
  uint16_t type;
  // For DATA, END and CREDIT: 0 is a stream's input, 1 and 2 are its outputs.
  uint16_t lane;
  uint32_t stream;
  uint32_t length;
};

enum {
  // With header and trailer, it fills the largest buffer of the kernel's driver.
  MAXIMUM_DATA = 32 * 1024 - 16,
  MAXIMUM_REQUEST = 128 * 1024,
  MAXIMUM_WORDS = 16 * 1024,
  // The bytes of a lane that may be on their way.
  WINDOW = 128 * 1024,
  // For the content of a file. Each credit wakes four processes, so a copy is faster with fewer of them. It delays no
  // other stream, because the agent always reads the port. Outputs would wait in the driver's queue instead.
  WIDE_WINDOW = 4 * WINDOW,
};

#define AGENT_PORT "org.blixard.agent"

// Both open the virtio-serial port with this name. The kernel announces the ports some time after their driver is loaded.
int find_port(const char *name, int flags);
int await_port(const char *name, int flags);
bool open_port(void);
struct pollfd watch_port(void);
// Handles all that has arrived.
void read_port(void);
void flush_port(void);
// Whether there is room for DATA. The remaining room is kept for other frames.
bool port_takes_data(void);
// Where to put the payload of the next frame, at most MAXIMUM_DATA bytes.
char *next_payload(void);
// Sends the frame whose payload is there.
void send_frame(enum frame_type type, uint16_t lane, uint32_t stream, size_t length);
// Sends a RESULT, which ends its stream.
void send_result(uint32_t stream, const char *const *words);
void send_error(uint32_t stream, long error, const char *step);

// --- streams.c

enum stream_kind {
  AWAITING_READINESS,
  AWAITING_EVENT,
  AWAITING_CONNECTION,
  CONNECTION,
  // If its stream is closed, it is killed with everything that it has started.
  COMMAND,
  // Our own code or a hook. If its stream is closed, it gets SIGTERM and the end of its input, and can clean up.
  WORKER,
};

// What a process writes to its report pipe if it cannot do its work.
struct failure {
  int error;
  char step[28];
};

struct stream {
  // 0: this entry is free.
  uint32_t id;
  enum stream_kind kind;
  // Descriptors are -1 when they are closed.
  struct input {
    int file;
    // A ring of `window` bytes, for data that the file has not taken yet.
    char *buffer;
    uint32_t window, start, length;
    // Bytes that the file has taken, and for which the node has no new credit yet.
    uint32_t taken;
    bool has_ended;
  } input;
  struct output {
    int file;
    uint32_t credit;
    uint32_t bytes_since_exit;
  } outputs[2];
  struct process {
    // 0: there is none.
    int id;
    // The number of its own control group. 0: it has none.
    uint32_t group;
    // The pipe is closed without data when the process has started its work.
    int report;
    struct failure failure;
    bool was_signalled, has_exited;
    int status;
  } process;
};

// NULL: there are too many, and the node has got the error.
struct stream *add_stream(uint32_t id, enum stream_kind kind);
// Before any input has arrived.
void widen_input(struct stream *stream);
void fail_stream(struct stream *stream, long error, const char *step);
void close_all_streams(void);
// False: the frame breaks the protocol.
bool handle_frame(const struct header *header, char *payload);
// The socket must not block. If it is a negative error, the stream fails at this step.
void begin_connection(struct stream *stream, int connection, const char *step);
// The ports are separated by commas, and replace the earlier ones.
void listen_for_telemetry(const char *ports);
// A program has connected to a telemetry port. Unlike the node, the agent still knows that after a move.
extern bool has_relayed_telemetry;
// Waits until a stream or one of the other descriptors can continue, and continues the streams.
void poll_streams(struct pollfd *others, size_t count);
void note_exit(int process, int status);
void note_readiness(void);

// --- requests.c

// False: the payload is not a list of words.
bool handle_request(uint32_t stream, char *payload, size_t length);
// Answers if the guest is ready.
bool answer_readiness(uint32_t stream);
void power_off(const char *grace_seconds);

// --- processes.c

// Docker too reports a failure of its own with this exit code.
enum { REPORT_FILE = 3, GUEST_FAILED = 125 };

struct launch {
  enum stream_kind kind;
  enum { PIPES, SOCKET, TERMINAL } connection;
  // Only for a terminal.
  uint16_t columns, rows;
  // It belongs to the chosen program, and will call `enter_guest`.
  bool is_in_program;
  // It keeps running while all other programs are frozen.
  bool stays_with_agent;
  bool has_wide_input;
};

// Like fork: returns true in the new process, whose standard descriptors belong to the new stream.
bool fork_for_stream(uint32_t id, const struct launch *launch);
// In such a process: ends it, and its stream with this error. Without a stream, it prints the error.
_Noreturn void fail(long error, const char *step);
// Returns the result of a system call, unless it is an error.
long or_fail(long result, const char *step);
// For a stream that ends.
void release_process(const struct stream *stream);
void reap_children(void);
void make_command_group(void);

_Noreturn void become_hook(const char *const *words);
// Its output is dropped. Returns the ID of its process, or a negative error.
int start_hook(const char *const *words, bool stays_with_agent);
// Blocks the agent. Returns whether the hook has succeeded.
bool run_hook(const char *name);

// --- users.c

struct user {
  long id, group;
  // Those of the account, if there is one.
  const char *name, *home, *shell;
};

// Becomes `USER` or `USER:GROUP`, by name or number, and gives it the standard descriptors. Fails the process otherwise.
struct user become_user(const char *text);
// Only looks the user up, in these two lists.
struct user find_account(const char *users_path, const char *groups_path, const char *text);

// --- commands.c

// Enters the root, the user and the directory of commands. Empty texts choose the defaults.
void enter_guest(const char *user, const char *directory, bool is_outside);
void run_command(uint32_t stream, char **words);
// Becomes the chosen program if this is process 1, and otherwise a check beside it. The variable may be NULL.
_Noreturn void become_command(char **arguments, char *variable);
// Runs a command beside the chosen program, for a process that the agent has not started. It keeps only TERM.
_Noreturn void enter_program(const char *user, char **arguments, char **variables);
// Stays in front of the program: it forwards signals, and reaps orphans.
_Noreturn void become_init(char **arguments, char **variables);

// --- namespaces.c

#define MAIN_PROGRAM "main"

// The program that the present request is about. A guest without a container image has one with an empty root.
extern struct program {
  char folder[PATH_MAX], root[PATH_MAX];
  // It runs, and the last new process has started in its namespace of processes.
  bool is_joined;
} program;

// An empty name chooses the first program. False: there is no such program.
bool choose_program(const char *name);
// New processes start beside the program from the first call to the second, if it runs.
void join_processes(void);
void leave_processes(void);
// In such a process. If the program does not run, it only gets its root.
void enter_root(void);
void become_first_process(void);
// Returns in a new process. This one forwards signals to it, reaps all children, and exits with it as a shell would.
void continue_in_child(void);
// A change of the user undoes this.
void end_with_parent(void);

// --- plan.c

// A record is its key and its words, and ends with NULL. This points at the first record of the plan, or of a program.
typedef char ***plan_part;

// Both replace the plan that this process has read before. NULL: the plan is incomplete, or has another version.
plan_part read_plan(int file);
plan_part load_plan(void);
// From now on, `load_plan` finds the plan that this process has read.
bool store_plan(void);
// Its first record is `program NAME ID`. NULL: there are no more.
plan_part next_program(plan_part part);
// Returns the words after the key. NULL: this part has no such record.
char **find_record(plan_part part, const char *key);
// 0: there is no such word, or the words are NULL.
long number_at(char **words, int index);
// Performs the steps of this record in a new process. Returns whether all have succeeded.
bool run_steps(plan_part part, const char *key);

// --- boot.c

enum phase { PREPARING, STARTING, READY, WAITING, COMPLETED, FAILED, STOPPED };
enum { MAXIMUM_PROGRAMS = 32 };

// Times are those of `uptime_ms`, and 0 stands for none.
struct kept {
  // An empty name marks a free entry. The ID is that of the plan's part which the keeper follows. It is empty before the
  // first start, and while the program stops. The boot has prepared the root of `boot_id`.
  char name[36], id[36], boot_id[36];
  int keeper, process;
  enum phase phase;
  // The last run has ended in this way.
  int status;
  bool lacked_memory;
  // It was killed to get its secrets.
  bool is_restarting;
  // It has ended this often without a steady run in between.
  long failures;
  // It is asked to stop, and is killed at the deadline.
  long started_ms, ready_ms, ended_ms, deadline_ms;
};

// Process 1, the agent, the keepers and their checks share this memory. NULL: the guest has no plan.
extern struct guest {
  struct kept programs[MAXIMUM_PROGRAMS];
  // The guest ends because of this program. NULL: the node has asked for the end, or nobody has.
  struct kept *cause;
  long grace_ms, deadline_ms;
  // A ready check was given up if `is_unchecked` is set.
  bool is_ready, is_unchecked, names_programs;
} *guest;

#define FOR_EACH_KEPT(kept) \
  for (struct kept *kept = guest->programs; kept < guest->programs + MAXIMUM_PROGRAMS; kept++) \
    if (*kept->name != 0)

_Noreturn void boot_guest(void);
struct kept *find_kept(const char *name);
// Lets process 1 compare the plan with the programs.
void wake_guest(void);
// All programs get this time to end, or that of the plan if it is negative. A later call can only shorten it.
void stop_guest(long grace_ms);

// --- keeper.c, supervisor.c, checks.c, output.c

_Noreturn void keep_program(struct kept *kept, plan_part plan, plan_part part, bool is_from_boot);
void enter_phase(struct kept *kept, enum phase phase);
// Returns a clause such as "ended with exit code 1".
const char *describe_status(int status);
const char *describe_time(long time_ms);
// It is empty if the guest has no control groups.
char *group_of_program(char path[static PATH_MAX], const char *name);
// Runs the program once, with its checks, and returns its wait status. The further variable may be NULL.
int supervise(struct kept *kept, plan_part part, char *variable);
void check_readiness(struct kept *kept, plan_part part);
void check_liveness(struct kept *kept, plan_part part);
// Copies the standard input to the standard output. With several programs, each line begins with the name.
void relay_output(const char *name);

// --- events.c

// One of them is readable when there may be an event. A negative one is not open.
extern int event_sources[2];
void open_events(void);
void send_event(const char *const *words);
// Answers if there is an event.
bool answer_event(uint32_t stream);

// --- files.c

void serve_file(uint32_t stream, char **words);

// --- probe.c

void probe_port(uint32_t stream, char **words);
void connect_to_port(uint32_t stream, char **words);

// --- hosts.c

// Replaces the guest's own line in this /etc/hosts. An empty address stays as it was. The domain may be empty, and
// applies only to a name without dots.
bool write_own_name(int file, const char *name, const char *address, const char *domain);
// Does that with the guest's present name, and the address and domain in /run/address.
bool refresh_own_name(const char *path);

// --- mounts.c

void report_figures(uint32_t stream, char **words);
void measure_disks(uint32_t stream, char **words);
void freeze_file_systems(uint32_t stream, char **words);
// Returns NULL, or the reason of its failure.
const char *grow_file_system(const char *directory, const char *device);
// The kernel's lists of mounts have a space as \040.
char *unescape(char *text);

// --- steps.c

#define ROOT_DISK "/root-disk"

// Each word ends with a zero byte. A step is the number of its words, and these. After a failure, the process writes the
// reason to its standard error, and ends.
void perform_steps(char *text, size_t length);

// --- renewal.c

void freeze_programs(uint32_t stream, char **words);
void thaw_programs(uint32_t stream, char **words);
void renew_identity(uint32_t stream, char **words);
struct sockaddr;
bool parse_address(const char *text, struct sockaddr *address);

#define BOOT_ID "/proc/sys/kernel/random/boot_id"
#define DEFAULT_PATH "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
