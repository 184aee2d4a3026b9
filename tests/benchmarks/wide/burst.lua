-- Makes wrk send the requests in a file in turn, until it reaches a count or a time limit. It then
-- waits for the outstanding responses, prints a summary and exits.

local ffi = require("ffi")
ffi.cdef([[
  typedef struct { long seconds; long nanoseconds; } timespec;
  int clock_gettime(int clock, timespec *time);
]])
local CLOCK_MONOTONIC = 1
local NEVER_MS = 3600 * 1000
-- The console marks a card with this attribute if it couldn't load the card's data.
local INCOMPLETE_PAGE = "data-silent"

local time = ffi.new("timespec")
local requests, latencies = {}, {}
local admitted, sent, received, failed = 0, 0, 0, 0
local count_max, seconds_max, began, last_sent, first_failure

local function now()
  ffi.C.clock_gettime(CLOCK_MONOTONIC, time)
  return tonumber(time.seconds) + tonumber(time.nanoseconds) / 1e9
end

local function is_over()
  return admitted >= count_max or now() - began > seconds_max
end

local function finish()
  local seconds = now() - began
  table.sort(latencies)
  local middle = (#latencies + 1) / 2
  local median = (latencies[math.floor(middle)] + latencies[math.ceil(middle)]) / 2
  io.write(string.format("\nsummary %d %d %.9f %.9f\n", received, failed, seconds, median))
  io.write(first_failure or "")
  io.flush()
  os.exit(0)
end

function init(arguments)
  for text in io.open(arguments[1], "rb"):read("*a"):gmatch("%Z+") do
    requests[#requests + 1] = text
  end
  count_max, seconds_max = tonumber(arguments[2]), tonumber(arguments[3])
end

-- wrk calls this before each request. It is the only way to keep a connection from sending.
function delay()
  began = began or now()
  if is_over() then
    if received == admitted then finish() end
    return NEVER_MS
  end
  admitted = admitted + 1
  return 0
end

function request()
  local text = requests[sent % #requests + 1]
  -- At startup, wrk asks for one request that it only validates.
  if sent < admitted then sent = sent + 1 end
  last_sent = now()
  return text
end

function response(status, _, body)
  received = received + 1
  latencies[received] = now() - last_sent
  if status >= 300 or body:find(INCOMPLETE_PAGE, 1, true) then
    failed = failed + 1
    local start = body:find(INCOMPLETE_PAGE, 1, true) or 1
    first_failure = first_failure or status .. " " .. body:sub(start, start + 300)
  end
end
