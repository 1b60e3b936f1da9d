#include "base/compression.h"

#define ZLIB_CONST  // NOLINT(readability-identifier-naming): zlib names it
#include <libdeflate.h>
#include <zlib.h>
#include <zstd.h>
#include <zstd_errors.h>

#include <array>

namespace ph {
namespace {

/// Returns zlib's code for its largest window. The 16 selects the header of gzip.
int window_bits(CompressedFormat format) {
  return format == CompressedFormat::gzip ? MAX_WBITS + 16 : MAX_WBITS;
}

void set_buffers(z_stream& stream, ByteView input, char* to, size_t room) {
  stream.next_in = reinterpret_cast<const Bytef*>(input.data());
  stream.avail_in = static_cast<uInt>(input.size());
  stream.next_out = reinterpret_cast<Bytef*>(to);
  stream.avail_out = static_cast<uInt>(room);
}

class ZlibCompressor final : public StreamCompressor {
 public:
  ZlibCompressor(CompressedFormat format, int level) {
    const int outcome = deflateInit2(&stream_, level, Z_DEFLATED, window_bits(format), 8, Z_DEFAULT_STRATEGY);
    PH_ASSERT(outcome == Z_OK, "zlib has its memory");
  }
  ~ZlibCompressor() override { deflateEnd(&stream_); }

  void reset() override { deflateReset(&stream_); }
  Result<> add(ByteView bytes, bool last, const Out& out) override {
    do {
      set_buffers(stream_, bytes, piece_.data(), piece_.size());
      const int outcome = deflate(&stream_, last ? Z_FINISH : Z_NO_FLUSH);
      PH_ASSERT(outcome != Z_STREAM_ERROR, "reset() follows the end of a member");
      bytes.remove_prefix(bytes.size() - stream_.avail_in);
      if (stream_.avail_out < piece_.size()) PH_TRY(out({piece_.data(), piece_.size() - stream_.avail_out}));
    } while (stream_.avail_out == 0);
    return {};
  }

 private:
  z_stream stream_{};
  std::array<char, kPieceBytes> piece_;
};

class ZstdCompressor final : public StreamCompressor {
 public:
  explicit ZstdCompressor(int level) {
    PH_ASSERT(context_, "zstd has its memory");
    ZSTD_CCtx_setParameter(context_, ZSTD_c_compressionLevel, level);
    ZSTD_CCtx_setParameter(context_, ZSTD_c_checksumFlag, 1);
  }
  ~ZstdCompressor() override { ZSTD_freeCCtx(context_); }

  void reset() override { ZSTD_CCtx_reset(context_, ZSTD_reset_session_only); }
  Result<> add(ByteView bytes, bool last, const Out& out) override {
    ZSTD_inBuffer from{bytes.data(), bytes.size(), 0};
    for (size_t left = 1; last ? left > 0 : from.pos < from.size;) {
      ZSTD_outBuffer to{piece_.data(), piece_.size(), 0};
      left = ZSTD_compressStream2(context_, &to, &from, last ? ZSTD_e_end : ZSTD_e_continue);
      if (ZSTD_isError(left) != 0U) return fail(compression_errors::no_memory, ZSTD_getErrorName(left));
      if (to.pos > 0) PH_TRY(out({piece_.data(), to.pos}));
    }
    return {};
  }

 private:
  ZSTD_CCtx* const context_ = ZSTD_createCCtx();
  std::array<char, kPieceBytes> piece_;
};

class ZlibDecompressor final : public StreamDecompressor {
 public:
  explicit ZlibDecompressor(CompressedFormat format) {
    const int outcome = inflateInit2(&stream_, window_bits(format));
    PH_ASSERT(outcome == Z_OK, "zlib has its memory");
  }
  ~ZlibDecompressor() override { inflateEnd(&stream_); }

 private:
  Result<> decode(ByteView input, char* to, Step& done) override {
    set_buffers(stream_, input, to, kStepBytes);
    const int outcome = inflate(&stream_, Z_NO_FLUSH);
    done = {input.size() - stream_.avail_in, kStepBytes - stream_.avail_out, outcome == Z_STREAM_END};
    if (outcome == Z_STREAM_END) inflateReset(&stream_);
    if (outcome == Z_OK || outcome == Z_STREAM_END || outcome == Z_BUF_ERROR) return {};
    return fail(outcome == Z_MEM_ERROR ? compression_errors::no_memory : compression_errors::malformed,
                stream_.msg ? stream_.msg : zError(outcome));
  }

  z_stream stream_{};
};

class ZstdDecompressor final : public StreamDecompressor {
 public:
  explicit ZstdDecompressor(bool any_window) {
    PH_ASSERT(context_, "zstd has its memory");
    const int most = ZSTD_dParam_getBounds(ZSTD_d_windowLogMax).upperBound;
    if (any_window) ZSTD_DCtx_setParameter(context_, ZSTD_d_windowLogMax, most);
  }
  ~ZstdDecompressor() override { ZSTD_freeDCtx(context_); }

 private:
  Result<> decode(ByteView input, char* to, Step& done) override {
    ZSTD_inBuffer from{input.data(), input.size(), 0};
    ZSTD_outBuffer room{to, kStepBytes, 0};
    const size_t left = ZSTD_decompressStream(context_, &room, &from);
    done = {from.pos, room.pos, left == 0};
    if (ZSTD_isError(left) == 0U) return {};
    const bool memory = ZSTD_getErrorCode(left) == ZSTD_error_memory_allocation;
    return fail(memory ? compression_errors::no_memory : compression_errors::malformed, ZSTD_getErrorName(left));
  }

  ZSTD_DCtx* const context_ = ZSTD_createDCtx();
};

}  // namespace

std::unique_ptr<StreamCompressor> StreamCompressor::make(CompressedFormat format, int level) {
  if (format == CompressedFormat::zstd) return std::make_unique<ZstdCompressor>(level);
  return std::make_unique<ZlibCompressor>(format, level);
}

void StreamCompressor::append(ByteView bytes, bool last, std::string& out) {
  const Result<> added = add(bytes, last, [&out](ByteView piece) {
    out.append(piece);
    return Result<>();
  });
  PH_ASSERT(added, "the compressor has its memory");
}

std::unique_ptr<StreamDecompressor> StreamDecompressor::make(CompressedFormat format, bool any_window) {
  if (format == CompressedFormat::zstd) return std::make_unique<ZstdDecompressor>(any_window);
  return std::make_unique<ZlibDecompressor>(format);
}

Result<StreamDecompressor::Step> StreamDecompressor::step(ByteView input, std::string& out) {
  const size_t before = out.size();
  // Leaves the new bytes undefined: to clear them costs more than to inflate a small frame.
  out.resize_and_overwrite(before + kStepBytes, [before](char*, size_t) { return before + kStepBytes; });
  Step done;
  const Result<> decoded = decode(input, out.data() + before, done);
  out.resize(before + done.produced);
  PH_TRY(decoded);
  return done;
}

Result<std::string> StreamDecompressor::all(ByteView input, size_t bytes_max) {
  std::string out;
  for (bool ended = false; !ended || !input.empty();) {
    PH_ASSIGN(const Step done, step(input, out));
    if (out.size() > bytes_max)
      return fail(compression_errors::too_large, "more than " + std::to_string(bytes_max) + " bytes");
    ended = done.member_ended;
    if (!ended && done.consumed + done.produced == 0) return fail(compression_errors::malformed, "cut short");
    input.remove_prefix(done.consumed);
  }
  if (out.size() < kStepBytes) out.shrink_to_fit();  // a small request would hold a whole step while it waits
  return out;
}

// libdeflate is faster than zlib, but has no streams.
std::string gzip(ByteView bytes) {
  constexpr int kFastestLevel = 1;
  const std::unique_ptr<libdeflate_compressor, decltype(&libdeflate_free_compressor)> compressor(
      libdeflate_alloc_compressor(kFastestLevel), &libdeflate_free_compressor);
  PH_ASSERT(compressor, "libdeflate has its memory");
  const size_t room = libdeflate_gzip_compress_bound(compressor.get(), bytes.size());
  std::string out;
  out.resize_and_overwrite(room, [&](char* to, size_t) {
    return libdeflate_gzip_compress(compressor.get(), bytes.data(), bytes.size(), to, room);
  });
  PH_ASSERT(!out.empty(), "the output fits into its bound");
  out.shrink_to_fit();  // a request would hold the room of its plain body until its answer
  return out;
}

}  // namespace ph
