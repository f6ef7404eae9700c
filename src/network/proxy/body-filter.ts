/**
 * A filter in Lua that corrects how HAProxy ends a request that has gone wrong. Pure.
 *
 * 1. When a VM closes the connection without an answer, HAProxy often does the same to the client, which then sends the request
 *    again. So the filter answers 502: at once for a method that is not safe, and otherwise at the third attempt. That also
 *    limits how many VMs one request can crash.
 * 2. When a VM breaks its answer off, older versions end the client's stream of HTTP/2 as if the answer were complete. No rule
 *    can reset a stream, but HAProxy does so when it is given an answer that it cannot encode. So the filter appends one.
 * 3. While HAProxy 2.6 waits for the rest of a request, the VM's timeout runs. So such a request gets a longer one, and the
 *    filter keeps the time of each side until the answer begins.
 * 4. A call of gRPC usually has its status in its trailers, which no rule can read. The filter finds them with the fetches
 *    `internal.htx_blk.*`. HAProxy's manual does not promise to keep those, so without them the call has no status.
 *
 * The filter cannot correct the reverse of 2: older versions also end a broken upload to a VM with HTTP/2 as if it were
 * complete. Lua can append nothing to a request that HAProxy could not encode, and it is not called before the stream ends.
 *
 * Each call of Lua costs about a tenth of a request. So the filter has no callbacks until a rule finds a request at risk.
 *
 * Offering only HTTP/1.1 with older versions would break clients that need HTTP/2. Debian 12 has no newer version, also
 * not in its backports, and shipping our own would give up Debian's security fixes. The parts for older versions can go
 * when no supported host has one before 2.8.15 or 3.0.9.
 */
import { grpcStatusNames } from "#model/telemetry/grpc-status.ts";
import { BUFFER_BYTES } from "../haproxy/header-limits.ts";
import { onlyIf } from "../haproxy/quote.ts";
import { ATTEMPTS, EARLIER_STATUS, IS_SAFE } from "./plan-repeats.ts";
import { CUT_OFF_STATUS_OFFSET, GRPC_STATUS } from "./request-record.ts";
import { luaRouteField, routeField } from "./route-value.ts";

export const BODY_FILTER_NAME = "body-filter.lua";

/** HAProxy's changelog calls the fix "mux-h2: Properly handle full or truncated HTX messages on shut". */
const HIDES_CUT_ANSWERS = "version_before(2.8.15) || version_atleast(2.9) && version_before(3.0.9)";
const TIMES_UPLOADS = "version_before(2.8)";
/** The filter sets this variable for a request whose body is still on its way. */
const UPLOADING = "txn.uploading";
/** HAProxy accepts no longer timeout. */
const NEVER = "24d";
/** HAProxy's timers and the clock of Lua are rounded differently. */
const CLOCK_ERROR_MS = 10;
/** Clients of gRPC fail a call that ends without a valid status. */
const GRPC_UNKNOWN = grpcStatusNames.indexOf("UNKNOWN");
/** Each part of a message takes at least 8 bytes of its buffer. */
const MAXIMUM_BLOCKS = BUFFER_BYTES / 8;

export interface BodyFilterSettings {
  /** How long a client may send or read nothing. */
  readonly clientTimeoutMs: number;
  /** The bodies of the proxy's own answers. */
  readonly texts: Readonly<Record<408 | 502 | 504, string>>;
}

export function planBodyFilterScript({ clientTimeoutMs, texts }: BodyFilterSettings): string {
  const textLines = Object.entries(texts).map(([status, text]) => `[${status}] = ${JSON.stringify(`${text}\n`)}`);
  return `
-- A stream's filter is created in the coroutine in which its actions run.
local filters = setmetatable({}, { __mode = "k" })
local Filter = { id = "body", flags = filter.FLT_CFG_FL_HTX }
Filter.__index = Filter
local TEXTS = { ${textLines.join(", ")} }
local HEADERS = { ["content-type"] = { "text/plain" }, ["cache-control"] = { "no-store" } }

function Filter.new()
  local self = {}
  filters[coroutine.running()] = self
  return self
end

local function own_filter() return setmetatable(filters[coroutine.running()], Filter) end
local function answer(txn, status) txn:done({ status = status, headers = HEADERS, body = TEXTS[status] }) end
local function timeout_of(txn) return tonumber(${luaRouteField("timeout")}) end
-- After a client's reset, an answer would hide in the record who has left.
local function client_is_there(txn) return txn.req:may_recv() or txn.req:output() > 0 end

local function now_ms()
  local now = core.now()
  return now.sec * 1000 + now.usec // 1000
end

local function add_attempt(txn)
  txn:set_var("${ATTEMPTS}", txn.f:srv_name() .. "+" .. txn:get_var("${ATTEMPTS}"))
end

local function read_grpc_status(fetches)
  if fetches:internal_htx_blk_type("tail") ~= "HTX_BLK_EOT" then return nil end
  for block = 0, ${MAXIMUM_BLOCKS} do
    local at = tostring(block)
    local kind = fetches:internal_htx_blk_type(at)
    if kind == "HTX_BLK_EOT" then return nil end
    if kind == "HTX_BLK_TLR" and fetches:internal_htx_blk_hdrname(at) == "grpc-status" then
      return tonumber(fetches:internal_htx_blk_hdrval(at):match("^%d%d?$"))
    end
  end
end

-- This runs before HAProxy looks at the answer, and again for as long as it waits.
function Filter:start_analyze(txn, channel)
  if not channel:is_resp() then return filter.CONTINUE end
  if self.is_lost then answer(txn, 502) end
  if self.is_repeated and not self.is_last then
    self.is_last, self.progress_ms = true, now_ms()
    add_attempt(txn)
  end
  if channel:input() > 0 then return filter.CONTINUE end
  if not channel:may_recv() then
    -- HAProxy also closes the connection at its own timeout.
    local has_timed_out = not self.keeps_time and now_ms() - self.progress_ms >= timeout_of(txn) - ${CLOCK_ERROR_MS}
    if client_is_there(txn) then answer(txn, has_timed_out and 504 or 502) end
    return filter.CONTINUE
  end
  if not self.keeps_time then return filter.WAIT end
  local is_clients_turn = self.is_uploading and txn.req:output() == 0
  local left_ms = self.progress_ms + (is_clients_turn and ${clientTimeoutMs} or timeout_of(txn)) - now_ms()
  if left_ms <= 0 then answer(txn, is_clients_turn and 408 or 504) end
  -- The VM's turn can begin at any moment.
  filter.wake_time(math.min(left_ms, timeout_of(txn)))
  return filter.WAIT
end

function Filter:http_payload(_, message)
  if self.is_call then return end
  -- What is held back can be dropped, so even a slow client leaves room for the appended answer.
  if message:is_resp() then return math.max(0, ${BUFFER_BYTES / 2} - message:output()) end
  if message:input() > 0 then self.progress_ms = now_ms() end
end

function Filter:http_end(txn, message)
  if self.is_call and message:is_resp() then txn:set_var("${GRPC_STATUS}", read_grpc_status(txn.f) or ${GRPC_UNKNOWN}) end
  if message:is_resp() then self.open_status = nil
  elseif self.is_uploading then self.is_uploading, self.progress_ms = false, now_ms() end
  return filter.CONTINUE
end

function Filter:end_analyze(txn, channel)
  if not channel:is_resp() or not self.open_status or txn.http_res:eom() then return filter.CONTINUE end
  local vm_has_closed = not channel:may_recv() and channel:output() + channel:input() == 0
  if client_is_there(txn) or vm_has_closed then txn:done({ status = ${CUT_OFF_STATUS_OFFSET} + self.open_status }) end
  return filter.CONTINUE
end

core.register_filter("body", Filter, function(class) return class end)

core.register_action("watch_request", { "http-req" }, function()
  own_filter().progress_ms = now_ms()
end)

-- The second attempt has passed start_analyze already, so the filter sees the third.
core.register_action("watch_repeat", { "tcp-res" }, function(txn)
  local self = own_filter()
  if self.is_repeated then return end
  self.is_repeated, self.is_lost = true, tonumber(txn:get_var("${EARLIER_STATUS}") or -1) >= 0
  if not self.is_lost then add_attempt(txn) end
end)

core.register_action("watch_call", { "http-res" }, function(txn)
  if not txn.f.internal_htx_blk_hdrval then return end
  local self = own_filter()
  self.is_call = true
  filter.register_data_filter(self, txn.res)
end)

core.register_action("watch_upload", { "http-req" }, function(txn)
  if txn.f:req_body_len() == txn.f:req_hdr_val("content-length") then return end
  local self = own_filter()
  self.keeps_time, self.is_uploading, self.progress_ms = true, true, now_ms()
  filter.register_data_filter(self, txn.req)
  txn:set_var("${UPLOADING}", 1)
end)

core.register_action("watch_answer", { "http-res" }, function(txn)
  local self = own_filter()
  self.open_status = txn.f:status()
  filter.register_data_filter(self, txn.res)
end)
`;
}

/** This belongs in the section `global`. */
export const BODY_FILTER_LOADING = `lua-load-per-thread ${BODY_FILTER_NAME}`;

/**
 * Returns the lines of a frontend that listen, and that limit the pauses of clients. At its own timeout, an older HAProxy would
 * end an unfinished answer as if it were complete. So the kernel closes the connection of a client that reads nothing.
 */
export function planListening(bind: string, clientTimeoutMs: number): readonly string[] {
  return onlyIf(HIDES_CUT_ANSWERS, [`${bind} tcp-ut ${clientTimeoutMs}`, `timeout client ${NEVER}`], [bind]);
}

/**
 * Returns lines for a frontend. A client notices by itself that a body is shorter than its length, or that a call of gRPC
 * has no status.
 */
export function planBodyFilter(): readonly string[] {
  const isAtRisk =
    "{ fc_http_major 2 } !{ res.hdr(content-length) -m found } !{ res.hdr(content-type) -m beg application/grpc }";
  return [
    "filter lua.body",
    `http-request lua.watch_request unless ${IS_SAFE}`,
    ...onlyIf(HIDES_CUT_ANSWERS, [`http-response lua.watch_answer if ${isAtRisk}`]),
    // Otherwise, the kernel would hold each part of a filtered body back for 200 ms.
    ...onlyIf(TIMES_UPLOADS, ["option http-no-delay"]),
  ];
}

/** Returns rules for a backend with HTTP/2. A call that ends before its first message has its status in its headers. */
export function planGrpcStatus(): readonly string[] {
  const isCall = "{ res.fhdr(content-type),field(1,+;) -m str application/grpc }";
  return [
    `http-response set-var(${GRPC_STATUS}) res.hdr_val(grpc-status)`,
    `http-response lua.watch_call if ${isCall} !{ var(${GRPC_STATUS}) -m found }`,
  ];
}

/** Returns rules for a backend, to follow the one that sets the route's timeout. @param isGrpc a condition on the request */
export function planUploadTimeout(isGrpc: string, clientTimeoutMs: number): readonly string[] {
  const mayUpload = `!${IS_SAFE} !${isGrpc}`;
  return onlyIf(TIMES_UPLOADS, [
    // The proxy sends the status 100 itself. The filter would take that of the VM for the beginning of the answer.
    `http-request wait-for-body time ${clientTimeoutMs} at-least 1 if ${mayUpload} { req.hdr(expect) -m found }`,
    `http-request lua.watch_upload if ${mayUpload}`,
    `http-request set-timeout server ${routeField("timeout")},add(${clientTimeoutMs}) if { var(${UPLOADING}) -m found }`,
  ]);
}
