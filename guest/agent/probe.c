// Connects to a port of the guest for its liveness check, or for a user. This works in every kind of network, and
// without one.

#include "agent.h"

#include <net/if.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

enum { MAXIMUM_ADDRESSES = 8 };

// Returns the socket, or a negative error. The loopback address comes first. Some programs listen only at the address of
// their host name.
static int connect_to_own_port(uint16_t port, int flags) {
  struct ifreq interfaces[MAXIMUM_ADDRESSES];
  struct ifconf list = {.ifc_len = sizeof interfaces, .ifc_req = interfaces};
  int any = sys(socket, AF_INET, SOCK_DGRAM);
  long result = any < 0 ? any : sys(ioctl, any, SIOCGIFCONF, &list);
  close_file(&any);
  if (result < 0) return result;
  result = -ENETDOWN;
  for (size_t index = 0; index < list.ifc_len / sizeof *interfaces; index++) {
    struct sockaddr_in address;
    copy(&address, &interfaces[index].ifr_addr, sizeof address);
    address.sin_port = __builtin_bswap16(port);
    int connection = sys(socket, AF_INET, SOCK_STREAM | flags);
    if (connection < 0) return connection;
    result = sys(connect, connection, &address, sizeof address);
    // The kernel has answered itself by now, unless the program's queue is full. Then the first read waits for that.
    if (result == -EINPROGRESS) result = sys(connect, connection, &address, sizeof address);
    if (result == 0 || result == -EALREADY) return connection;
    close_file(&connection);
  }
  return result;
}

// connect PORT: the stream becomes a connection to this port.
void connect_to_port(uint32_t id, char **words) {
  long port;
  if (!parse_number(words[0], UINT16_MAX, &port)) return send_error(id, -EINVAL, "request");
  struct stream *stream = add_stream(id, CONNECTION);
  if (stream != NULL) begin_connection(stream, connect_to_own_port(port, SOCK_NONBLOCK | SOCK_CLOEXEC), "port");
}

// probe PORT REQUEST. It has started when the port has accepted. Unless the request is empty, the answer is its output.
void probe_port(uint32_t stream, char **words) {
  long port, length;
  if (!parse_number(words[0], UINT16_MAX, &port)) return send_error(stream, -EINVAL, "request");
  if (!fork_for_stream(stream, &(struct launch){.kind = WORKER})) return;
  int connection = or_fail(connect_to_own_port(port, 0), "port");
  or_fail(write_fully(connection, words[1], length_of(words[1])), "port");
  sys(close, REPORT_FILE);
  char answer[4096];
  while (*words[1] != 0 && (length = sys(read, connection, answer, sizeof answer)) > 0) {
    if (write_fully(1, answer, length) < 0) break;
  }
  exit_with(0);
}
