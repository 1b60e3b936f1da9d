#include "io/record_chain.h"

#include <zstd.h>

#include <algorithm>

namespace ph::io {
namespace {

// These two are part of the format.
constexpr size_t kChainHistoryBytes = 2048;
constexpr size_t kCompressedBodyMax = 4096;

constexpr size_t kCompressedBodyMin = 256;
constexpr size_t kCompressedChainMax = 32 << 10;  // a longer chain is no trickle, and CPU counts more than pages
// A record gains by its matches with earlier ones. Higher levels also build Huffman tables, for a few new bytes.
constexpr int kChainLevel = -1;

}  // namespace

struct RecordChain::Contexts {
  std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> writer{nullptr, &ZSTD_freeCCtx};
  std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> reader{nullptr, &ZSTD_freeDCtx};
};

RecordChain::RecordChain() : contexts_(std::make_unique<Contexts>()) {}
RecordChain::~RecordChain() = default;

void RecordChain::add(ByteView body) {
  bytes_ += body.size();
  history_ += body.substr(body.size() - std::min(body.size(), kChainHistoryBytes));
  history_.erase(0, history_.size() - std::min(history_.size(), kChainHistoryBytes));
}

void RecordChain::clear() {
  history_.clear();
  bytes_ = 0;
}

std::optional<std::string> RecordChain::compress(ByteView body) {
  if (body.size() < kCompressedBodyMin || body.size() > kCompressedBodyMax || bytes_ > kCompressedChainMax)
    return std::nullopt;
  if (!contexts_->writer) contexts_->writer.reset(ZSTD_createCCtx());
  ZSTD_CCtx* const context = contexts_->writer.get();
  if (!context || ZSTD_isError(ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, kChainLevel)) ||
      ZSTD_isError(ZSTD_CCtx_refPrefix(context, history_.data(), history_.size())))
    return std::nullopt;
  std::string frame(ZSTD_compressBound(body.size()), '\0');
  const size_t size = ZSTD_compress2(context, frame.data(), frame.size(), body.data(), body.size());
  if (ZSTD_isError(size) || size >= body.size()) return std::nullopt;
  frame.resize(size);
  return frame;
}

std::optional<std::string> RecordChain::expand(ByteView frame) {
  if (!contexts_->reader) contexts_->reader.reset(ZSTD_createDCtx());
  ZSTD_DCtx* const context = contexts_->reader.get();
  if (!context || ZSTD_isError(ZSTD_DCtx_refPrefix(context, history_.data(), history_.size()))) return std::nullopt;
  std::string body(kCompressedBodyMax, '\0');
  const size_t size = ZSTD_decompressDCtx(context, body.data(), body.size(), frame.data(), frame.size());
  if (ZSTD_isError(size)) return std::nullopt;
  body.resize(size);
  return body;
}

}  // namespace ph::io
