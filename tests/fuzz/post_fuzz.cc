// Responses of HTTP servers to events, and stored boundaries of batches: any bytes give a value or an error, and values
// are encoded to the same bytes. Texts become valid JSON.
#include <boost/json.hpp>
#include <cstdint>
#include <string>

#include "base/json_text.h"
#include "base/result.h"
#include "core/http_output/answer.h"
#include "core/http_output/otlp_record.h"
#include "core/http_output/time_refusal.h"

using namespace ph;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size < 1 || size > 16384) return 0;
  const ByteView bytes(reinterpret_cast<const char*>(data + 1), size - 1);
  if (const auto batch = post::decode_batch(bytes)) {
    PH_ASSERT(!batch->parts.empty(), "a batch has events");
    PH_ASSERT(post::decode_batch(post::encode(*batch)).has_value(), "it reads back");
  }
  const uint64_t events = data[0];
  http::Response response{.status = 200, .body = std::string(bytes)};
  const post::Answer answer = post::read_answer(post::Format::elasticsearch, response, events, WallTime{});
  uint64_t after = 0;
  for (const post::EventFault& fault : answer.faults) {
    PH_ASSERT(fault.place >= after && fault.place < events, "each event has one result");
    after = fault.place + 1;
  }
  (void)post::read_loki_refusal(bytes);
  (void)post::read_bulk_refusal(bytes);
  post::RestoredRecord record;
  const ByteView hints = bytes.substr(bytes.rfind('\n') + 1);
  for (const ByteView each : {ByteView(), hints, hints}) (void)record.read(bytes.substr(0, bytes.find('\n')), each, 0);
  (void)post::parse_retry_after(bytes, WallTime{});
  std::string text;
  append_json_string(text, bytes);
  boost::system::error_code failed;
  boost::json::parse(text, failed);
  PH_ASSERT(!failed, "a text is a JSON string");
  return 0;
}
