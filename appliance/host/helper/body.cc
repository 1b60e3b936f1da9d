#include "host/helper/body.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>

#include "io/upload_end.h"

namespace ph::host {
namespace {

/// Reads once, again after a signal. Returns 0 at the end of the file.
Result<size_t> read_once(int descriptor, char* into, size_t size) {
  for (;;) {
    const ssize_t n = ::read(descriptor, into, size);
    if (n >= 0) return static_cast<size_t>(n);
    if (errno == EINTR) continue;
    if (errno == EAGAIN) return fail(body_errors::truncated, "no data from the client within the timeout", errno);
    return fail_errno(body_errors::failed, "body", errno);
  }
}

}  // namespace

Result<> BodyReader::next_chunk() {
  std::array<char, 4> head{};
  for (size_t have = 0; have < head.size();) {
    PH_ASSIGN(const size_t n, read_once(descriptor_, head.data() + have, head.size() - have));
    if (n == 0) return fail(body_errors::truncated, "the client closed the connection");
    have += n;
  }
  for (const char c : head) chunk_ = chunk_ << 8U | static_cast<unsigned char>(c);
  if (chunk_ > kBodyChunkMax) return fail(body_errors::failed, "a chunk of " + std::to_string(chunk_) + " bytes");
  ended_ = chunk_ == 0;
  return {};
}

Result<size_t> BodyReader::read(std::span<char> into) {
  if (chunks_ && chunk_ == 0 && !ended_) PH_TRY(next_chunk());
  if (ended_ || into.empty()) return 0;
  size_t size = into.size();
  if (chunks_) size = std::min<size_t>(size, chunk_);
  PH_ASSIGN(const size_t n, read_once(descriptor_, into.data(), size));
  if (n == 0) {
    if (chunks_) return fail(body_errors::truncated, "the client closed the connection");
    PH_TRY(io::check_upload_end(descriptor_));
    ended_ = true;
    return 0;
  }
  if (chunks_) chunk_ -= static_cast<uint32_t>(n);
  if (n > left_) return fail(body_errors::too_long, "the body is longer than this action accepts");
  left_ -= n;
  return n;
}

Result<std::string> BodyReader::read_all() {
  std::string all;
  std::array<char, 16384> piece{};
  for (;;) {
    PH_ASSIGN(const size_t n, read(piece));
    if (n == 0) return all;
    all.append(piece.data(), n);
  }
}

}  // namespace ph::host
