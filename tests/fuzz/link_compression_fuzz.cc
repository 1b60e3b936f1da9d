// Compressed EVENTS from a malicious peer: refused, or within the limit. Our own compression is reversible.
#include <cstdint>
#include <cstdlib>
#include <string>

#include "base/frame_head.h"
#include "codec/link/compression.h"
#include "codec/link/delta.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  constexpr size_t kBound = 1024 * 1024;
  static ph::link::Compressor compressor;
  static ph::link::Decompressor decompressor;
  const ph::ByteView bytes(reinterpret_cast<const char*>(data), size);
  auto opened = decompressor.decompress(bytes, kBound);
  if (opened && (opened->empty() || opened->size() > kBound)) std::abort();
  if (size == 0 || size > kBound) return 0;
  auto back = decompressor.decompress(compressor.compress(bytes).view(), size);
  if (!back || back->view() != bytes) std::abort();
  // The same bytes as the body of DELTA, without and with a history.
  std::string frame = std::string(ph::frame_head::kSize, '\0').append(bytes);
  ph::frame_head::write(frame.data(), 1, 27, bytes);
  ph::link::DeltaReader reader;
  for (int round = 0; round < 2; ++round) {
    const auto next = reader.peek(frame);
    if (!next) break;
    if (next->inner.size() > ph::frame_head::kSize + ph::link::kLongDeltaMax) std::abort();
    reader.pass(*next);
  }
  return 0;
}
