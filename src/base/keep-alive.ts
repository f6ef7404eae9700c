/** Keep-alive of TCP sockets between machines: a lost connection is noticed after 25 s, also if nothing is sent. */
export const KEEP_ALIVE = { enable: true, initialDelay: 10_000, interval: 5_000, count: 3 };
