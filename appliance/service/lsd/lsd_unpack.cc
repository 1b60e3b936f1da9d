#include "service/lsd/lsd_unpack.h"

#include <utility>

#include "base/compression.h"
#include "base/limits.h"
#include "codec/event/block.h"
#include "codec/lsd/frames.h"

namespace ph::relay {
namespace {

class LsdUnpacker {
 public:
  explicit LsdUnpacker(size_t expansion_max) : expansion_max_(expansion_max) {}

  Result<LsdContent> read(ByteView body) {
    const size_t begun = lsd::begin_frame(out_.answer);
    Result<> outcome;
    PH_TRY(lsd::for_each_event(body, [&](const lsd::Event& event) {
      if (outcome) outcome = add(event);
    }));
    PH_TRY(std::move(outcome));
    end_lines();
    lsd::end_frame(out_.answer, begun, lsd::kResponseOffsets);
    return std::move(out_);
  }

 private:
  // Of a block, or a decompressor. A frame has room for a million of them, each with one byte.
  static constexpr size_t kPieceCost = 512;

  std::unexpected<Error> too_large() const {
    return fail(intake::errors::too_large, "its lines take more than " + std::to_string(expansion_max_) + " bytes");
  }

  Result<> expand(size_t bytes) {
    if (bytes > expansion_max_ - out_.expansion) return too_large();
    out_.expansion += bytes;
    return {};
  }

  Result<> add(const lsd::Event& event) {
    lsd::put_offset(out_.answer, event.token);
    if (event.line_bytes == 0) return {};
    if (const std::string_view fault = event::category_fault(event.category); !fault.empty())
      return fail(intake::errors::malformed, std::string(fault));
    if (event.category != category_ || text_.size() + event.line_bytes > limits::kBlockBytesMax) {
      end_lines();
      PH_TRY(expand(kPieceCost));
      category_ = event.category;
      if (!event.compressed) text_.reserve(event.line_bytes + event.lines);
    }
    Result<> outcome;
    lsd::for_each_line(event, [&](ByteView element) {
      if (!outcome || element.empty()) return;
      if (event.compressed)
        outcome = inflate(element);
      else
        text_ += element;
      if (!text_.empty() && text_.back() != '\n') text_.push_back('\n');
    });
    return outcome;
  }

  Result<> inflate(ByteView element) {
    PH_TRY(expand(kPieceCost));
    auto plain = gunzip(element, expansion_max_ - out_.expansion);
    if (!plain && plain.error().code == compression_errors::too_large) return too_large();
    if (!plain) return fail(intake::errors::malformed, plain.error().to_string());
    PH_TRY(expand(plain->size()));
    if (text_.empty())
      text_ = std::move(*plain);
    else
      text_ += *plain;
    return {};
  }

  void end_lines() {
    if (text_.empty()) return;
    const uint64_t count = count_newlines(text_);
    out_.lines.push_back({std::string(category_), Slice(std::exchange(text_, {})), count});
  }

  const size_t expansion_max_;
  LsdContent out_;
  ByteView category_;
  std::string text_;
};

}  // namespace

Result<LsdContent> unpack_lsd_request(ByteView body, size_t expansion_max) {
  return LsdUnpacker(expansion_max).read(body);
}

}  // namespace ph::relay
