/**
 * A filter in Lua that corrects two faults of older versions of HAProxy. Newer ones do not load it. Pure.
 *
 * 1. When a VM breaks its answer off, they end the client's stream of HTTP/2 as if the answer were complete. No rule can
 *    reset a stream, but HAProxy does so when it is given an answer that it cannot encode. So the filter appends one.
 * 2. While they wait for the rest of a request, the VM's timeout runs. The filter notes that it is the client's turn.
 *
 * Each call of Lua costs about a tenth of a request. So the filter has no callbacks until a rule finds a body at risk.
 */
import { BUFFER_BYTES } from "../haproxy/header-limits.ts";
import { quote } from "../haproxy/quote.ts";
import { CUT_OFF_STATUS_OFFSET, UPLOADING } from "./request-record.ts";

export const BODY_FILTER_NAME = "body-filter.lua";

/** HAProxy's changelog calls the fix "mux-h2: Properly handle full or truncated HTX messages on shut". */
const HIDES_CUT_ANSWERS = "version_before(2.8.15) || version_atleast(2.9) && version_before(3.0.9)";
const TIMES_UPLOADS = "version_before(2.8)";

export const BODY_FILTER = `
-- A stream's filter is created in the coroutine in which its actions run.
local filters = setmetatable({}, { __mode = "k" })
local Filter = { id = "body", flags = filter.FLT_CFG_FL_HTX }
Filter.__index = Filter

function Filter.new()
  local self = {}
  filters[coroutine.running()] = self
  return self
end

local function watch(channel)
  local self = setmetatable(filters[coroutine.running()], Filter)
  filter.register_data_filter(self, channel)
  return self
end

-- What is held back can be dropped, so even a slow client leaves room for the appended answer.
function Filter:http_payload(_, message)
  if message:is_resp() then return math.max(0, ${BUFFER_BYTES / 2} - message:output()) end
end

function Filter:http_end(txn, message)
  if message:is_resp() then self.open_status = nil else txn:unset_var("${UPLOADING}") end
end

function Filter:end_analyze(txn, channel)
  local vm_has_unread_data = txn.req:output() > 0
  if not channel:is_resp() then
    if vm_has_unread_data then txn:unset_var("${UPLOADING}") end
    return
  end
  if not self.open_status or txn.http_res:eom() then return end
  -- After a client's reset, this would hide in the record who has left.
  local client_is_there = txn.req:may_recv() or vm_has_unread_data
  local vm_has_closed = not channel:may_recv() and channel:output() + channel:input() == 0
  if client_is_there or vm_has_closed then
    txn:done({ status = ${CUT_OFF_STATUS_OFFSET} + self.open_status })
  end
end

core.register_filter("body", Filter, function(class) return class end)

core.register_action("watch_answer", { "http-res" }, function(txn)
  watch(txn.res).open_status = txn.f:status()
end)

core.register_action("watch_request", { "http-req" }, function(txn)
  if txn.f:req_body_len() == txn.f:req_hdr_val("content-length") then return end
  watch(txn.req)
  txn:set_var("${UPLOADING}", 1)
end)
`;

const onlyIf = (condition: string, lines: readonly string[]): readonly string[] => [
  `.if ${quote(condition)}`,
  ...lines,
  ".endif",
];

/** These belong in the section `global`. */
export const BODY_FILTER_LOADING = onlyIf(HIDES_CUT_ANSWERS, [`lua-load-per-thread ${BODY_FILTER_NAME}`]);

/**
 * Returns lines for a frontend. A client notices by itself that a body is shorter than its length, or that a call of gRPC
 * has no status.
 * @param isGrpc a condition on the request
 * @param pauseText the body of the proxy's answer when it has waited for the client in vain
 */
export function planBodyFilter(isGrpc: string, pauseText: string): readonly string[] {
  const isAtRisk =
    "{ fc_http_major 2 } !{ res.hdr(content-length) -m found } !{ res.hdr(content-type) -m beg application/grpc }";
  return [
    ...onlyIf(HIDES_CUT_ANSWERS, ["filter lua.body", `http-response lua.watch_answer if ${isAtRisk}`]),
    ...onlyIf(TIMES_UPLOADS, [
      `http-request lua.watch_request if !METH_GET !${isGrpc}`,
      // Otherwise, the kernel would hold each part of a filtered body back for 200 ms.
      "option http-no-delay",
      `http-after-response set-status 408 if { var(${UPLOADING}) -m found } { res.body -m beg ${quote(pauseText)} }`,
    ]),
  ];
}
