// The streams of a session. Each connects up to three lanes with descriptors, and never blocks. A lane only carries as
// many bytes as its receiver has granted, so the port is always read, and a slow stream holds up no other.

#include "agent.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

enum {
  // The node opens at most 128 processes and 64 connections, and a few streams that wait.
  MAXIMUM_STREAMS = 209,
  MAXIMUM_LISTENERS = 2,
  MAXIMUM_OTHERS = 2,
  LAST_SIGNAL = 64,
  // More than a pipe holds. Programs in the background may keep writing to it after their command has ended.
  MAXIMUM_BYTES_SINCE_EXIT = 1024 * 1024,
};

static struct stream streams[MAXIMUM_STREAMS];
// No entry from here on is in use.
static size_t stream_limit;
static int listeners[MAXIMUM_LISTENERS];
static size_t listener_count;
bool has_relayed_telemetry;

#define FOR_EACH_STREAM(stream) \
  for (struct stream *stream = streams; stream < streams + stream_limit; stream++) \
    if (stream->id != 0)

struct stream *add_stream(uint32_t id, enum stream_kind kind) {
  size_t index = 0;
  while (index < stream_limit && streams[index].id != 0) index++;
  if (index == MAXIMUM_STREAMS) {
    send_error(id, -EMFILE, "stream");
    return NULL;
  }
  if (index == stream_limit) stream_limit++;
  streams[index] = (struct stream){
      .id = id,
      .kind = kind,
      .input = {.file = -1, .window = WINDOW},
      .outputs = {{.file = -1, .credit = WINDOW}, {.file = -1, .credit = WINDOW}},
      .process.report = -1,
  };
  return &streams[index];
}

static void remove_stream(struct stream *stream) {
  // First, because a command must not take the end of its input for the real one.
  if (stream->process.id != 0) release_process(stream);
  close_file(&stream->input.file);
  close_file(&stream->outputs[0].file);
  close_file(&stream->outputs[1].file);
  close_file(&stream->process.report);
  if (stream->input.buffer != NULL) sys(munmap, stream->input.buffer, stream->input.window);
  stream->id = 0;
  while (stream_limit > 0 && streams[stream_limit - 1].id == 0) stream_limit--;
}

void fail_stream(struct stream *stream, long error, const char *step) {
  send_error(stream->id, error, step);
  remove_stream(stream);
}

void close_all_streams(void) {
  FOR_EACH_STREAM(stream) remove_stream(stream);
}

static struct stream *find_stream(uint32_t id) {
  FOR_EACH_STREAM(stream) if (stream->id == id) return stream;
  return NULL;
}

// --- Input: from the node to a descriptor

// Returns how many bytes are done with. They are dropped if nobody reads them any more.
static size_t write_input(struct input *input, const char *bytes, size_t length) {
  long written = input->file < 0 ? (long)length : sys(write, input->file, bytes, length);
  if (written == -EAGAIN) return 0;
  if (written < 0) {
    close_file(&input->file);
    written = length;
  }
  input->taken += written;
  return written;
}

static void continue_input(struct stream *stream) {
  struct input *input = &stream->input;
  while (input->length > 0) {
    size_t written = write_input(input, input->buffer + input->start, MINIMUM(input->length, input->window - input->start));
    if (written == 0) break;
    input->start = (input->start + written) % input->window;
    input->length -= written;
  }
  if (input->taken >= input->window / 4) {
    copy(next_payload(), &input->taken, sizeof input->taken);
    send_frame(CREDIT, 0, stream->id, sizeof input->taken);
    input->taken = 0;
  }
  if (input->has_ended && input->length == 0 && input->file >= 0) {
    // The output of a socket stays open.
    sys(shutdown, input->file, SHUT_WR);
    close_file(&input->file);
  }
}

static bool receive_data(struct stream *stream, const char *bytes, size_t length) {
  struct input *input = &stream->input;
  if (input->has_ended || length > input->window - input->length - input->taken) return false;
  size_t done = input->length == 0 ? write_input(input, bytes, length) : 0;
  if (done < length && input->buffer == NULL && (input->buffer = allocate(input->window)) == NULL) {
    fail_stream(stream, -ENOMEM, "input");
    return true;
  }
  while (done < length) {
    size_t end = (input->start + input->length) % input->window, part = MINIMUM(length - done, input->window - end);
    copy(input->buffer + end, bytes + done, part);
    input->length += part;
    done += part;
  }
  continue_input(stream);
  return true;
}

void widen_input(struct stream *stream) {
  // Usually the pipe takes all of it, and the ring is not needed.
  sys(fcntl, stream->input.file, F_SETPIPE_SZ, WIDE_WINDOW);
  stream->input.window = WIDE_WINDOW;
  stream->input.taken = WIDE_WINDOW - WINDOW;
  continue_input(stream);
}

// --- Output: from a descriptor to the node

static bool may_send(const struct output *output) {
  return output->file >= 0 && output->credit > 0 && port_takes_data();
}

static void continue_output(struct stream *stream, int lane) {
  struct output *output = &stream->outputs[lane - 1];
  if (!may_send(output)) return;
  long length = sys(read, output->file, next_payload(), MINIMUM(output->credit, (uint32_t)MAXIMUM_DATA));
  if (length == -EAGAIN && !stream->process.has_exited) return;
  if (length > 0) {
    send_frame(DATA, lane, stream->id, length);
    flush_port();
    output->credit -= length;
    if (stream->process.has_exited) output->bytes_since_exit += length;
    if (output->bytes_since_exit <= MAXIMUM_BYTES_SINCE_EXIT) return;
  }
  close_file(&output->file);
  send_frame(END, lane, stream->id, 0);
}

// --- Frames

static bool grant_credit(struct output *output, uint32_t bytes) {
  if (bytes > WINDOW - output->credit) return false;
  output->credit += bytes;
  return true;
}

static void signal_process(struct process *process, int signal) {
  if (process->id == 0) return;
  process->was_signalled = true;
  // It has no process group of its own until it has started.
  if (!process->has_exited && sys(kill, -process->id, signal) != 0) sys(kill, process->id, signal);
}

bool handle_frame(const struct header *header, char *payload) {
  struct stream *stream = find_stream(header->stream);
  if (header->type == OPEN)
    return header->stream != 0 && stream == NULL && handle_request(header->stream, payload, header->length);
  // It has ended, and the node did not know that yet.
  if (stream == NULL) return true;
  uint32_t number = 0;
  bool has_number = header->length == sizeof number;
  if (has_number) copy(&number, payload, sizeof number);
  switch (header->type) {
  case DATA:
    return header->lane == 0 && receive_data(stream, payload, header->length);
  case END:
    stream->input.has_ended = true;
    continue_input(stream);
    return true;
  case CREDIT:
    if (!has_number || header->lane < 1 || header->lane > 2) return false;
    return grant_credit(&stream->outputs[header->lane - 1], number);
  case SIGNAL:
    if (number < 1 || number > LAST_SIGNAL) return false;
    signal_process(&stream->process, number);
    return true;
  case RESIZE:
    if (has_number) sys(ioctl, stream->outputs[0].file, TIOCSWINSZ, &((struct winsize){number >> 16, number, 0, 0}));
    return has_number;
  case CLOSE:
    remove_stream(stream);
    return true;
  default:
    return false;
  }
}

// --- Connections

void begin_connection(struct stream *stream, int connection, const char *step) {
  int yes = 1;
  stream->kind = CONNECTION;
  stream->outputs[0].file = connection;
  stream->input.file = connection < 0 ? connection : sys(fcntl, connection, F_DUPFD_CLOEXEC, 0);
  if (stream->input.file < 0) return fail_stream(stream, stream->input.file, step);
  sys(setsockopt, connection, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
  send_frame(STARTED, 0, stream->id, 0);
}

void listen_for_telemetry(const char *wanted) {
  static char present[32];
  char ports[sizeof present], *rest = JOIN(ports, wanted);
  long port;
  if (equal(present, ports)) return;
  JOIN(present, ports);
  while (listener_count > 0) close_file(&listeners[--listener_count]);
  while (listener_count < MAXIMUM_LISTENERS && parse_number(split(&rest, ','), UINT16_MAX, &port)) {
    struct sockaddr_in address = {
        .sin_family = AF_INET,
        .sin_port = __builtin_bswap16(port),
        .sin_addr = {__builtin_bswap32(INADDR_LOOPBACK)},
    };
    int yes = 1, listener = sys(socket, AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC);
    sys(setsockopt, listener, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    // The loopback interface may not be up yet.
    sys(setsockopt, listener, IPPROTO_IP, IP_FREEBIND, &yes, sizeof yes);
    // A program of the guest that has the port already keeps it.
    if (sys(bind, listener, &address, sizeof address) == 0 && sys(listen, listener, 128) == 0)
      listeners[listener_count++] = listener;
    else close_file(&listener);
  }
}

static void accept_connection(struct stream *stream, int listener) {
  int connection = sys(accept4, listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
  if (connection == -EAGAIN || connection == -ECONNABORTED) return;
  has_relayed_telemetry = true;
  begin_connection(stream, connection, "accept");
}

// --- Processes

static void read_report(struct stream *stream) {
  struct process *process = &stream->process;
  long length = sys(read, process->report, &process->failure, sizeof process->failure);
  if (length == -EAGAIN) return;
  close_file(&process->report);
  if (process->failure.error == 0) send_frame(STARTED, 0, stream->id, 0);
}

void note_exit(int id, int status) {
  FOR_EACH_STREAM(stream) {
    if (stream->process.id != id || stream->process.has_exited) continue;
    stream->process.has_exited = true;
    stream->process.status = status;
  }
}

void note_readiness(void) {
  FOR_EACH_STREAM(stream) if (stream->kind == AWAITING_READINESS && answer_readiness(stream->id)) remove_stream(stream);
}

// --- The loop

static bool is_finished(const struct stream *stream) {
  if (stream->outputs[0].file >= 0 || stream->outputs[1].file >= 0) return false;
  if (stream->kind == CONNECTION) return stream->input.file < 0;
  return stream->process.has_exited && stream->process.report < 0;
}

static void finish(struct stream *stream) {
  const struct process *process = &stream->process;
  if (process->failure.error != 0) return fail_stream(stream, process->failure.error, process->failure.step);
  send_result(stream->id, WORDS("done", decimal(process->status).text));
  remove_stream(stream);
}

enum duty { WRITE_INPUT, READ_OUTPUT_1, READ_OUTPUT_2, READ_REPORT, READ_EVENT, ACCEPT };

static struct pollfd watched[MAXIMUM_OTHERS + 4 * MAXIMUM_STREAMS];
static struct {
  struct stream *stream;
  enum duty duty;
  // It is due even if its descriptor is not ready.
  bool is_due;
} duties[COUNT_OF(watched)];
static size_t watched_count;

static void watch(struct stream *stream, enum duty duty, int file, bool is_due) {
  watched[watched_count] = (struct pollfd){file, duty == WRITE_INPUT ? POLLOUT : POLLIN, 0};
  duties[watched_count++] = (typeof(*duties)){stream, duty, is_due};
}

// Returns whether something is due at once.
static bool watch_stream(struct stream *stream) {
  bool is_due = is_finished(stream);
  if (stream->kind == AWAITING_CONNECTION) {
    for (size_t index = 0; index < listener_count; index++) watch(stream, ACCEPT, listeners[index], false);
    return false;
  }
  for (size_t index = 0; stream->kind == AWAITING_EVENT && index < COUNT_OF(event_sources); index++)
    watch(stream, READ_EVENT, event_sources[index], false);
  if (stream->process.report >= 0) watch(stream, READ_REPORT, stream->process.report, false);
  if (stream->input.length > 0) watch(stream, WRITE_INPUT, stream->input.file, false);
  for (int index = 0; index < 2; index++) {
    if (!may_send(&stream->outputs[index])) continue;
    // After the exit, an empty pipe ends the output, even if another process has it open.
    watch(stream, READ_OUTPUT_1 + index, stream->outputs[index].file, stream->process.has_exited);
    is_due |= stream->process.has_exited;
  }
  return is_due;
}

static void perform(struct stream *stream, enum duty duty, const struct pollfd *event) {
  switch (duty) {
  case WRITE_INPUT:
    // A terminal without programs takes nothing more, but reports no error.
    if ((event->revents & POLLHUP) != 0) close_file(&stream->input.file);
    return continue_input(stream);
  case READ_OUTPUT_1:
    return continue_output(stream, 1);
  case READ_OUTPUT_2:
    return continue_output(stream, 2);
  case READ_REPORT:
    return read_report(stream);
  case READ_EVENT:
    if (answer_event(stream->id)) remove_stream(stream);
    return;
  case ACCEPT:
    if (stream->kind == AWAITING_CONNECTION) accept_connection(stream, event->fd);
  }
}

void poll_streams(struct pollfd *others, size_t count) {
  // Each pass begins with another stream, so that all get their share of a full port.
  static size_t turn;
  turn++;
  bool is_due = false;
  copy(watched, others, count * sizeof *others);
  watched_count = count;
  for (size_t index = 0; index < stream_limit; index++) {
    struct stream *stream = &streams[(index + turn) % stream_limit];
    if (stream->id != 0) is_due |= watch_stream(stream);
  }
  if (sys(poll, watched, watched_count, is_due ? 0 : -1) < 0) return;
  copy(others, watched, count * sizeof *others);
  for (size_t index = count; index < watched_count; index++) {
    if (duties[index].stream->id != 0 && (watched[index].revents != 0 || duties[index].is_due))
      perform(duties[index].stream, duties[index].duty, &watched[index]);
  }
  FOR_EACH_STREAM(stream) if (is_finished(stream)) finish(stream);
}
