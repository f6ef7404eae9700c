// The one connection to the node: lines that begin sessions, and the frames of a session.
//
// After a restore, a move or a restart of the daemon, the input goes on at any byte, without a hang-up. So a frame only
// counts when its trailer has arrived, which depends on the session and on the number of frames before it. Anything
// else ends the session. The node never lets LINE_START appear in a frame, so a line is also found inside half a frame.

#include "agent.h"

#define PORTS "/sys/class/virtio-ports"
#define LINE_START "\036{\"blixard\":1,\"type\":\""
#define HELLO LINE_START "hello\",\"id\":\""
#define POWER_OFF LINE_START "poweroff\",\"id\":\"node\"}\n"
#define BYE LINE_START "bye\"}\n"

enum {
  SESSION_DIGITS = 32,
  MAXIMUM_LINE = 128,
  OVERHEAD = sizeof(struct header) + sizeof(uint32_t),
  LARGEST_FRAME = MAXIMUM_DATA + OVERHEAD,
};

static int port;

static struct {
  bool is_open;
  // The next frame's trailer in each direction.
  uint32_t received, sent;
} session;

// One more byte ends the input as a text.
static char input[MAXIMUM_REQUEST + OVERHEAD + LARGEST_FRAME + 1];
static size_t input_length;
static char output[8 * LARGEST_FRAME];
static size_t output_length;

int find_port(const char *wanted, int flags) {
  struct directory ports;
  char path[PATH_MAX], label[64];
  int file = -ENOENT;
  open_directory(&ports, PORTS);
  for (const char *name; file < 0 && (name = next_name(&ports)) != NULL;)
    if (equal(read_line(JOIN(path, PORTS "/", name, "/name"), label, sizeof label), wanted))
      file = open_file(JOIN(path, "/dev/", name), flags);
  close_file(&ports.file);
  return file;
}

int await_port(const char *name, int flags) {
  int file;
  for (int attempt = 0; (file = find_port(name, flags)) < 0 && attempt < 2000; attempt++) sleep_ms(5);
  return file;
}

bool open_port(void) {
  if (equal(settings.port, "-")) return sys(fcntl, port, F_SETFL, O_NONBLOCK) == 0;
  return (port = await_port(AGENT_PORT, O_RDWR | O_NONBLOCK)) >= 0;
}

struct pollfd watch_port(void) {
  return (struct pollfd){port, POLLIN | (output_length > 0 ? POLLOUT : 0), 0};
}

// --- Output

void flush_port(void) {
  size_t written = 0;
  for (long more; written < output_length; written += more)
    if ((more = sys(write, port, output + written, output_length - written)) <= 0) break;
  output_length -= written;
  if (written > 0) copy(output, output + written, output_length);
}

static void send_line(const char *line, size_t length) {
  if (length > sizeof output - output_length) return;
  copy(output + output_length, line, length);
  output_length += length;
}

bool port_takes_data(void) {
  return session.is_open && output_length < LARGEST_FRAME;
}

char *next_payload(void) {
  // Without a session, nothing is sent, and the output may be full.
  static char dropped[MAXIMUM_DATA];
  return session.is_open ? output + output_length + sizeof(struct header) : dropped;
}

void send_frame(enum frame_type type, uint16_t lane, uint32_t stream, size_t length) {
  if (!session.is_open) return;
  struct header header = {type, lane, stream, length};
  copy(output + output_length, &header, sizeof header);
  copy(next_payload() + length, &session.sent, sizeof session.sent);
  session.sent++;
  output_length += length + OVERHEAD;
  // The node asks, but does not read the answers. The agent must not wait for it, or it would miss the next line. The
  // streams end with the next input, because the caller may still use one.
  if (sizeof output - output_length < LARGEST_FRAME + MAXIMUM_LINE) {
    session.is_open = false;
    send_line(BYE, sizeof BYE - 1);
  }
}

void send_result(uint32_t stream, const char *const *words) {
  send_frame(RESULT, 0, stream, pack(next_payload(), MAXIMUM_DATA, words));
}

void send_error(uint32_t stream, long error, const char *step) {
  send_result(stream, WORDS("error", decimal(-error).text, step));
}

// --- Input

static void end_session(void) {
  if (session.is_open) send_line(BYE, sizeof BYE - 1);
  session.is_open = false;
  close_all_streams();
}

// The length of the hello that begins here. 0: it is none, or not complete.
static size_t measure_hello(const char *line) {
  const char *id = after(line, HELLO);
  if (id == NULL) return 0;
  for (int index = 0; index < SESSION_DIGITS; index++)
    if (hex_digit(id[index]) < 0) return 0;
  const char *end = after(id + SESSION_DIGITS, "\"}\n");
  return end == NULL ? 0 : end - line;
}

static void begin_session(const char *hello, size_t length) {
  end_session();
  uint32_t trailer = 0;
  for (int index = 0; index < 8; index++) trailer = trailer << 4 | hex_digit(hello[sizeof HELLO - 1 + index]);
  session.is_open = true;
  session.received = session.sent = trailer;
  // The node skips everything before the echo.
  output_length = 0;
  send_line(hello, length);
}

// Handles the first line. Returns the number of bytes up to its end; 0 if there is none.
static size_t take_line(const char *bytes, size_t length) {
  for (size_t at = 0; at < length; at++) {
    if (bytes[at] != LINE_START[0]) continue;
    size_t hello = measure_hello(bytes + at);
    if (hello > 0) {
      begin_session(bytes + at, hello);
      return at + hello;
    }
    if (after(bytes + at, POWER_OFF) != NULL) {
      end_session();
      power_off("");
      return at + sizeof POWER_OFF - 1;
    }
  }
  return 0;
}

// Handles the first frame. Returns its length; 0 if it is not complete, or if the session has ended.
static size_t take_frame(char *bytes, size_t length) {
  struct header header;
  uint32_t trailer;
  if (length < sizeof header) return 0;
  copy(&header, bytes, sizeof header);
  if (header.type >= OPEN && header.type <= CLOSE && header.length <= MAXIMUM_REQUEST) {
    if (length < header.length + OVERHEAD) return 0;
    copy(&trailer, bytes + sizeof header + header.length, sizeof trailer);
    if (trailer == session.received++ && handle_frame(&header, bytes + sizeof header)) return header.length + OVERHEAD;
  }
  end_session();
  return 0;
}

// Returns the number of bytes that are done with.
static size_t take_next(char *bytes, size_t length) {
  size_t taken = session.is_open ? take_frame(bytes, length) : 0;
  if (taken > 0) return taken;
  // The node sends nothing after a line until it has the answer, so half a frame is rarely searched.
  if (session.is_open) return bytes[length - 1] == '\n' ? take_line(bytes, length) : 0;
  close_all_streams();
  taken = take_line(bytes, length);
  return taken > 0 || length <= MAXIMUM_LINE ? taken : length - MAXIMUM_LINE;
}

void read_port(void) {
  // The driver returns one page at a time.
  long more = 1;
  while (input_length < sizeof input - 1 && more > 0)
    if ((more = sys(read, port, input + input_length, sizeof input - 1 - input_length)) > 0) input_length += more;
  input[input_length] = 0;

  size_t done = 0;
  for (size_t taken; done < input_length && (taken = take_next(input + done, input_length - done)) > 0;) done += taken;
  input_length -= done;
  if (done > 0) copy(input, input + done, input_length);

  if (more > 0 || more == -EAGAIN) return;
  // Nobody is at the other end. A port cannot be polled until somebody comes.
  end_session();
  if (equal(settings.port, "-")) exit_with(0);
  sleep_ms(10);
}
