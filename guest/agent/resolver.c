// Answers at the address of Docker's name server, which many configurations of nginx and HAProxy name. It only forwards
// to the guest's first name server.

#include "steps.h"

#include <netinet/in.h>
#include <sys/wait.h>

enum { DNS_PORT = 53, MAXIMUM_QUERIES = 128, TIMEOUT_SECONDS = 10, HEADER_BYTES = 12 };

static char message[64 * 1024];

// A lease may change the server. If a program writes only our own address there, the earlier server stays.
static void read_server(const char *own, struct sockaddr *server) {
  char text[4096], *lines = text, *address;
  struct sockaddr found;
  for (read_text("/etc/resolv.conf", text, sizeof text); lines != NULL;)
    if ((address = after(split(&lines, '\n'), "nameserver ")) && !equal(address, own) && parse_address(address, &found))
      return found.sa_data[1] = DNS_PORT, (void)(*server = found);
}

static void forward_datagram(int own, long length, const struct sockaddr *client, const struct sockaddr *server) {
  int link = sys(socket, AF_INET, SOCK_DGRAM);
  sys(connect, link, server, sizeof *server);
  long answered = sys(write, link, message, length) > 0 ? sys(read, link, message, sizeof message) : -1;
  // Without a server, the query becomes an answer with the code SERVFAIL (RFC 1035, 4.1.1).
  if (answered <= 0) message[2] |= 0x80, message[3] = 0x82;
  sys(sendto, own, message, answered > 0 ? answered : length, 0, client, sizeof *client);
}

static void forward_connection(int client, const struct sockaddr *server) {
  struct pollfd ends[] = {{client, POLLIN, 0}, {sys(socket, AF_INET, SOCK_STREAM), POLLIN, 0}};
  for (long length = sys(connect, ends[1].fd, server, sizeof *server); length >= 0 && sys(poll, ends, 2, -1) > 0;) {
    int from = ends[0].revents == 0;
    length = sys(read, ends[from].fd, message, sizeof message);
    length = length > 0 ? write_fully(ends[!from].fd, message, length) : -1;
  }
}

// It goes on in the background, with one process for each query.
void serve_names(char **words) {
  struct sockaddr own, server = {0}, client;
  if (!parse_address(words[0], &own) || must(sys(fork)) != 0) return;
  own.sa_data[1] = DNS_PORT;
  sys(close_range, 0, ~0U, 0);
  struct pollfd sockets[] = {{sys(socket, AF_INET, SOCK_DGRAM), POLLIN, 0}, {sys(socket, AF_INET, SOCK_STREAM), POLLIN, 0}};
  for (struct pollfd *each = sockets; each < sockets + COUNT_OF(sockets); each++) {
    // With one of these, a name server of the user can still have the port at all addresses.
    sys(setsockopt, each->fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    sys(setsockopt, each->fd, SOL_SOCKET, SO_REUSEPORT, &(int){1}, sizeof(int));
    if (sys(bind, each->fd, &own, sizeof own) < 0) exit_with(1);
    sys(listen, each->fd, MAXIMUM_QUERIES);
  }
  read_server(words[0], &server);
  for (int queries = 0; sys(poll, sockets, COUNT_OF(sockets), -1);) {
    while (queries > 0 && sys(wait4, -1, NULL, queries < MAXIMUM_QUERIES ? WNOHANG : 0) > 0) queries--;
    read_server(words[0], &server);
    int connection = sockets[1].revents == 0 ? -1 : sys(accept, sockets[1].fd);
    long length = connection >= 0 ? 0 : sys(recvfrom, sockets[0].fd, message, sizeof message, MSG_DONTWAIT, &client, &(int){sizeof client});
    long child = connection >= 0 || length >= HEADER_BYTES ? sys(fork) : -1;
    if (child == 0) {
      sys(alarm, TIMEOUT_SECONDS);
      connection >= 0 ? forward_connection(connection, &server) : forward_datagram(sockets[0].fd, length, &client, &server);
      exit_with(0);
    }
    close_file(&connection);
    queries += child > 0;
  }
}
