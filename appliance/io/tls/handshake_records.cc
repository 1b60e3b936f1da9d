#include "io/tls/handshake_records.h"

#include <cstdint>
#include <utility>

#include "base/result.h"

namespace ph::io {
namespace {

constexpr char kHandshake = 22, kMajorVersion = 3;
constexpr char kFirstMessage = 1;  // ClientHello
constexpr size_t kRecordHead = 5, kMessageHead = 4, kContentMax = 16384;

size_t big_endian(ByteView bytes) {
  size_t out = 0;
  for (const char byte : bytes) out = out << 8U | static_cast<uint8_t>(byte);
  return out;
}

void put_record(ByteView type_and_version, ByteView content, std::string& out) {
  out.append(type_and_version);
  out.push_back(static_cast<char>(content.size() >> 8U));
  out.push_back(static_cast<char>(content.size() & 0xFFU));
  out.append(content);
}

}  // namespace

void HandshakeJoiner::feed(ByteView input, std::string& out) {
  PH_ASSERT(joins_, "later input goes to the library unchanged");
  ByteView rest = input_.append(input);
  while (joins_ && !rest.empty()) {
    joins_ = rest[0] == kHandshake && (rest.size() < 2 || rest[1] == kMajorVersion);
    if (!joins_ || rest.size() < kRecordHead) break;
    const size_t size = big_endian(rest.substr(3, 2));
    joins_ = size > 0 && size <= kContentMax;
    if (!joins_ || rest.size() < kRecordHead + size) break;
    head_ = rest.substr(0, 3);
    message_.append(rest.substr(kRecordHead, size));
    rest.remove_prefix(kRecordHead + size);
    joins_ = pass_messages(out);
  }
  if (!joins_) {
    if (!message_.empty()) put_record(head_, message_, out);
    std::string().swap(message_);
    out.append(std::exchange(rest, {}));
  }
  std::string(rest).swap(input_);
}

/// Passes on the complete messages. Returns false at one that the library cannot take.
bool HandshakeJoiner::pass_messages(std::string& out) {
  ByteView rest = message_;
  bool valid = greeted_ || rest[0] == kFirstMessage;
  while (valid && rest.size() >= kMessageHead) {
    const size_t size = kMessageHead + big_endian(rest.substr(1, 3));
    valid = size <= kContentMax;
    if (!valid || rest.size() < size) break;
    if (!std::exchange(greeted_, true)) hello_ = rest.substr(kMessageHead, size - kMessageHead);
    put_record(head_, rest.substr(0, size), out);
    rest.remove_prefix(size);
  }
  message_.erase(0, message_.size() - rest.size());
  return valid;
}

void split_handshake(ByteView record, size_t content_max, std::string& out) {
  // No client can negotiate less. An encrypted Finished is shorter than this, so it is never cut.
  constexpr size_t kFragmentMin = 512;
  const bool whole = record.size() > kRecordHead && record.size() == kRecordHead + big_endian(record.substr(3, 2));
  if (!whole || record[0] != kHandshake || content_max < kFragmentMin) {
    out.append(record);
    return;
  }
  for (size_t at = kRecordHead; at < record.size(); at += content_max)
    put_record(record.substr(0, 3), record.substr(at, content_max), out);
}

}  // namespace ph::io
