#include "service/s3/object_body.h"

#include "core/http_output/outgoing.h"
#include "store/chunk/compressor.h"

namespace ph::s3 {
namespace {

constexpr size_t kBodyStepBytes = 128UL * 1024;
constexpr int kObjectLevel = 1;  // the event loop compresses, so speed matters more than size

}  // namespace

ObjectBody::ObjectBody(const post::Request& events, const post::BodyOptions& options, settings::Compress how)
    : events_(events), options_(options) {
  if (how != settings::Compress::none) stream_ = StreamCompressor::make(chunk::format_of(how), kObjectLevel);
}

bool ObjectBody::step(std::string& scratch) {
  post::Request part;
  while (next_piece_ < events_.pieces.size() && part.bytes < kBodyStepBytes)
    part.bytes += part.pieces.emplace_back(events_.pieces[next_piece_++]).size;
  scratch.clear();
  post::append_body(stream_ ? scratch : out_, part, {}, options_, false);
  const bool last = next_piece_ == events_.pieces.size();
  if (stream_) stream_->append(scratch, last, out_);
  return last;
}

}  // namespace ph::s3
