#include "core/intake/content_encoding.h"

#include <lz4frame.h>
#include <snappy.h>

#include <algorithm>
#include <bit>
#include <cstdint>
#include <memory>

#include "base/coding.h"
#include "base/compression.h"

namespace ph::intake {
namespace {

using namespace std::string_view_literals;

constexpr ByteView kGzipMagic = "\x1F\x8B\x08", kZstdMagic = "\x28\xB5\x2F\xFD", kLz4Magic = "\x04\x22\x4D\x18";
constexpr ByteView kSnappyMagic = "\xFF\x06\0\0sNaPpY"sv;

template <CompressedFormat format>
Result<std::string> decode_stream(ByteView body, size_t bytes_max) {
  auto plain = StreamDecompressor::make(format)->all(body, bytes_max);
  if (plain) return plain;
  return fail(plain.error().code == compression_errors::too_large ? errors::too_large : errors::malformed,
              plain.error().detail);
}

/// Validates the block first, so that a few bytes cannot claim a large size and have it allocated.
Result<> add_snappy_block(ByteView block, size_t bytes_max, std::string& out) {
  size_t size = 0;
  if (!snappy::IsValidCompressedBuffer(block.data(), block.size()) ||
      !snappy::GetUncompressedLength(block.data(), block.size(), &size))
    return fail(errors::malformed, "a block is damaged");
  if (size > bytes_max - out.size()) return fail(errors::too_large);
  out.resize(out.size() + size);
  const bool decoded = snappy::RawUncompress(block.data(), block.size(), out.data() + out.size() - size);
  PH_ASSERT(decoded, "the block is valid");
  return {};
}

/// Collectors have sent both the block format and the framed one under the name snappy. libsnappy reads only blocks. A
/// chunk of the framed format has its type (1 byte), its size (3), a masked CRC-32C (4) and its data.
Result<std::string> decode_snappy(ByteView body, size_t bytes_max) {
  constexpr uint32_t kCompressedChunk = 0, kPlainChunk = 1, kFirstSkippable = 0x80, kChecksumMask = 0xA282EAD8;
  std::string out;
  if (!body.starts_with(kSnappyMagic)) {
    PH_TRY(add_snappy_block(body, bytes_max, out));
    return out;
  }
  for (Reader in(body); !in.at_end();) {
    const auto head = in.fixed<uint32_t>(), kind = head & 0xFF;
    Reader chunk(in.take(head >> 8));
    if (!in.ok()) return fail(errors::malformed, "cut short");
    if (kind >= kFirstSkippable) continue;
    if (kind > kPlainChunk) return fail(errors::malformed, "a chunk has an unknown type");
    const auto checksum = chunk.fixed<uint32_t>();
    const size_t begin = out.size();
    if (kind == kCompressedChunk)
      PH_TRY(add_snappy_block(chunk.rest(), bytes_max, out));
    else if (out.append(chunk.rest()).size() > bytes_max)
      return fail(errors::too_large);
    if (!chunk.ok() || checksum != std::rotr(crc32c(ByteView(out).substr(begin)), 15) + kChecksumMask)
      return fail(errors::malformed, "a chunk has a wrong checksum");
  }
  return out;
}

/// The library verifies each checksum that a frame has.
Result<std::string> decode_lz4(ByteView body, size_t bytes_max) {
  LZ4F_dctx* context = nullptr;
  LZ4F_createDecompressionContext(&context, LZ4F_VERSION);
  PH_ASSERT(context != nullptr, "LZ4 has its memory");
  const std::unique_ptr<LZ4F_dctx, decltype(&LZ4F_freeDecompressionContext)> owner(context,
                                                                                   &LZ4F_freeDecompressionContext);
  std::string out, step(StreamDecompressor::kStepBytes, '\0');
  for (size_t expected = 1; expected > 0 || !body.empty();) {
    size_t consumed = body.size(), produced = step.size();
    expected = LZ4F_decompress(context, step.data(), &produced, body.data(), &consumed, nullptr);
    if (LZ4F_isError(expected) != 0U) return fail(errors::malformed, LZ4F_getErrorName(expected));
    if (expected > 0 && consumed + produced == 0) return fail(errors::malformed, "cut short");
    if (produced > bytes_max - out.size()) return fail(errors::too_large);
    out.append(step, 0, produced);
    body.remove_prefix(consumed);
  }
  return out;
}

constexpr ContentEncoding kContentEncodings[] = {
    {"gzip", decode_stream<CompressedFormat::gzip>},
    {"x-gzip", decode_stream<CompressedFormat::gzip>},
    {"deflate", decode_stream<CompressedFormat::zlib>},
    {"zlib", decode_stream<CompressedFormat::zlib>},
    {"zstd", decode_stream<CompressedFormat::zstd>},
    {"snappy", decode_snappy},
    {"x-snappy-framed", decode_snappy},
    {"lz4", decode_lz4},
};

}  // namespace

const ContentEncoding* find_encoding(std::string_view name) {
  const auto* const found = std::ranges::find(kContentEncodings, name, &ContentEncoding::name);
  return found == std::end(kContentEncodings) ? nullptr : found;
}

std::string_view apparent_encoding(ByteView body) {
  if (body.starts_with(kGzipMagic)) return "gzip";
  if (body.starts_with(kZstdMagic)) return "zstd";
  if (body.starts_with(kSnappyMagic)) return "snappy";
  return body.starts_with(kLz4Magic) ? "lz4" : "";
}

}  // namespace ph::intake
