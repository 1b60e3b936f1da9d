// A syslog connection: its messages do not depend on how the stream is cut, and each becomes one line, which is JSON
// in the format json.
#include <boost/json.hpp>
#include <cstdint>
#include <cstdlib>
#include <string>
#include <vector>

#include "codec/syslog/framer.h"
#include "core/intake/syslog_lines.h"

namespace {

void need(bool holds) {
  if (!holds) std::abort();
}

std::vector<std::string> messages(ph::ByteView stream, size_t step) {
  constexpr size_t kSizeMax = 200;
  std::vector<std::string> out;
  const ph::syslog::Framer::Receiver add = [&](const ph::syslog::Piece& piece) {
    const ph::ByteView message = piece.bytes();
    need(message.size() <= kSizeMax);
    out.emplace_back(message);
  };
  ph::syslog::Framer framer(kSizeMax);
  for (size_t at = 0; at < stream.size(); at += step) framer.feed(stream.substr(at, step), add);
  framer.finish(add);
  return out;
}

std::string line_of(ph::ByteView message, bool json) {
  static const auto filter = ph::filter::Filter::make({{.mask = R"(\b7\w*)", .replace = "\""}}).value();
  ph::intake::SyslogLines lines(json);
  ph::intake::SyslogMessageState state;
  return std::string(lines.make({{message}, ph::syslog::parse(message), "::1", {}}, filter.get(), state).text);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ph::ByteView stream(reinterpret_cast<const char*>(data), size);
  const std::vector<std::string> whole = messages(stream, size);
  need(whole == messages(stream, 1 + size % 7));
  for (const std::string& message : whole) {
    const std::string raw = line_of(message, false), json = line_of(message, true);
    need(raw.find('\n') == raw.size() - 1 && json.find('\n') == json.size() - 1);
    boost::system::error_code failed;
    need(boost::json::parse(json, failed).is_object());
  }
  return 0;
}
