#include "service/s3/object_body.h"

#include <zlib.h>
#include <zstd.h>

#include <array>

#include "core/http_output/outgoing.h"

namespace ph::s3 {

class ObjectBody::Stream {
 public:
  Stream() = default;
  Stream(const Stream&) = delete;
  Stream& operator=(const Stream&) = delete;
  virtual ~Stream() = default;
  virtual void add(std::string& text, bool last, std::string& out) = 0;
};

namespace {

constexpr size_t kBodyStepBytes = 128UL * 1024;
constexpr int kObjectLevel = 1;  // the event loop compresses, so speed matters more than size
using OutputPiece = std::array<char, 32UL * 1024>;

class ZstdStream final : public ObjectBody::Stream {
 public:
  ZstdStream() {
    PH_ASSERT(context_, "zstd has its memory");
    ZSTD_CCtx_setParameter(context_, ZSTD_c_compressionLevel, kObjectLevel);
    ZSTD_CCtx_setParameter(context_, ZSTD_c_checksumFlag, 1);
  }
  ~ZstdStream() override { ZSTD_freeCCtx(context_); }

  void add(std::string& text, bool last, std::string& out) override {
    ZSTD_inBuffer from{text.data(), text.size(), 0};
    OutputPiece piece;
    for (size_t left = 1; last ? left > 0 : from.pos < from.size;) {
      ZSTD_outBuffer to{piece.data(), piece.size(), 0};
      left = ZSTD_compressStream2(context_, &to, &from, last ? ZSTD_e_end : ZSTD_e_continue);
      PH_ASSERT(ZSTD_isError(left) == 0, "zstd has its memory");
      out.append(piece.data(), to.pos);
    }
  }

 private:
  ZSTD_CCtx* const context_ = ZSTD_createCCtx();
};

class GzipStream final : public ObjectBody::Stream {
 public:
  GzipStream() {
    constexpr int kWindowWithHeader = 15 + 16;
    const int result = deflateInit2(&state_, kObjectLevel, Z_DEFLATED, kWindowWithHeader, 8, Z_DEFAULT_STRATEGY);
    PH_ASSERT(result == Z_OK, "zlib has its memory");
  }
  ~GzipStream() override { deflateEnd(&state_); }

  void add(std::string& text, bool last, std::string& out) override {
    state_.next_in = reinterpret_cast<Bytef*>(text.data());
    state_.avail_in = static_cast<uInt>(text.size());
    do {
      state_.next_out = reinterpret_cast<Bytef*>(piece_.data());
      state_.avail_out = static_cast<uInt>(piece_.size());
      deflate(&state_, last ? Z_FINISH : Z_NO_FLUSH);
      out.append(piece_.data(), piece_.size() - state_.avail_out);
    } while (state_.avail_out == 0);
  }

 private:
  z_stream state_{};
  OutputPiece piece_{};
};

}  // namespace

ObjectBody::ObjectBody(const post::Request& events, const post::BodyOptions& options, settings::Compress how)
    : events_(events), options_(options) {
  if (how == settings::Compress::zstd) stream_ = std::make_unique<ZstdStream>();
  if (how == settings::Compress::gzip) stream_ = std::make_unique<GzipStream>();
}

ObjectBody::~ObjectBody() = default;

bool ObjectBody::step(std::string& scratch) {
  post::Request part;
  while (next_piece_ < events_.pieces.size() && part.bytes < kBodyStepBytes)
    part.bytes += part.pieces.emplace_back(events_.pieces[next_piece_++]).size;
  scratch.clear();
  post::append_body(stream_ ? scratch : out_, part, {}, options_, false);
  const bool last = next_piece_ == events_.pieces.size();
  if (stream_) stream_->add(scratch, last, out_);
  return last;
}

}  // namespace ph::s3
