#include "host/bucket/object_lines.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/number_text.h"

namespace ph::bucket {

Result<std::unique_ptr<ObjectLines>> ObjectLines::open(Session& session, const std::string& key, uint64_t skip) {
  auto out = std::make_unique<ObjectLines>(session, key, skip);
  PH_ASSIGN(const bool exists, out->download_first());
  if (!exists) out.reset();
  return out;
}

ObjectLines::ObjectLines(Session& session, std::string key, uint64_t skip)
    : session_(session), key_(std::move(key)), skip_(skip) {}

// --- the download

Result<bool> ObjectLines::download_first() {
  auto whole = session_.get(key_, kPartBytes);
  if (!whole && whole.error().code == kResponseTooLong) return download_range(0);
  if (!whole && session_.archived()) return false;
  PH_ASSIGN(auto object, std::move(whole));
  if (!object) return false;
  part_ = std::move(*object);
  size_ = part_.body.size();
  return true;
}

/// Returns false if the object is missing, or is not the one of the earlier ranges.
Result<bool> ObjectLines::download_range(uint64_t from) {
  std::string().swap(part_.body);
  PH_ASSIGN(auto part, session_.get(key_, kPartBytes, from));
  if (!part || (!etag_.empty() && part->fields.single("ETag") != etag_)) return false;
  const ByteView range = part->fields.single("Content-Range");
  const uint64_t end = from + part->body.size();
  const uint64_t size = parse_number<uint64_t>(range.substr(range.rfind('/') + 1)).value_or(0);
  if (part->body.empty() || size < end || !range.starts_with(fmt::format("bytes {}-{}/", from, end - 1)))
    return fail(kRequestFailed, session_.path_of(key_) + ": the server has not sent the requested range");
  etag_ = part->fields.single("ETag");
  part_ = std::move(*part);
  size_ = size;
  part_from_ = from;
  used_ = 0;
  return true;
}

Result<> ObjectLines::move_to(uint64_t from) {
  if (from == part_from_) {
    used_ = 0;
    return {};
  }
  PH_ASSIGN(const bool same, download_range(from));
  if (same) return {};
  return fail(kRequestFailed, session_.path_of(key_) + " was deleted or replaced during its download");
}

// --- the lines

Result<> ObjectLines::restart(uint64_t skip) {
  PH_TRY(move_to(0));
  if (const auto how = chunk::compression_of(key_); how != chunk::Compression::none)
    decompressor_ = StreamDecompressor::make(chunk::format_of(how));
  unpacked_ = 0;
  rest_ = Rest::more;
  begun_line_.clear();
  while (rest_ == Rest::more && unpacked_ < skip) {
    begun_line_.clear();
    PH_TRY(unpack(begun_line_));
  }
  if (unpacked_ < skip)
    rest_ = Rest::damaged;
  else
    begun_line_.erase(0, begun_line_.size() - (unpacked_ - skip));
  return {};
}

/// Appends at most one step of the decompressor.
Result<> ObjectLines::unpack(std::string& out) {
  if (used_ == part_.body.size() && part_from_ + used_ < size_) PH_TRY(move_to(part_from_ + used_));
  const ByteView input = ByteView(part_.body).substr(used_);
  const size_t plain = std::min(input.size(), StreamDecompressor::kStepBytes);
  Result<StreamDecompressor::Step> step = StreamDecompressor::Step{plain, plain, true};
  if (decompressor_)
    step = decompressor_->step(input, out);
  else
    out.append(input.substr(0, plain));
  if (!step && step.error().code == compression_errors::no_memory) return std::unexpected(step.error());
  if (step) {
    used_ += step->consumed;
    unpacked_ += step->produced;
  }
  const bool ended = step && step->member_ended && part_from_ + used_ == size_;
  if (ended) rest_ = Rest::none;
  if (!step || (!ended && step->consumed + step->produced == 0) || unpacked_ > kUnpackedBytesMax) rest_ = Rest::damaged;
  return {};
}

Result<ObjectLines::Rest> ObjectLines::fill(std::string& lines) {
  lines.assign(begun_line_);
  size_t count = count_newlines(lines);
  size_t whole = lines.rfind('\n') + 1;  // bytes up to the last newline
  while (rest_ == Rest::more && (whole == 0 || (lines.size() < kBatchBytes && count < kBatchLines))) {
    const size_t before = lines.size();
    // A string that doubles its room would need three times the longest line.
    if (before > 2 * kBatchBytes) lines.reserve(kLineBytesMax + 2 * StreamDecompressor::kStepBytes);
    PH_TRY(unpack(lines));
    const ByteView added = ByteView(lines).substr(before);
    if (const size_t newlines = count_newlines(added); newlines > 0) {
      count += newlines;
      whole = before + added.rfind('\n') + 1;
    }
    if (lines.size() - whole > kLineBytesMax) rest_ = Rest::damaged;
  }
  if (rest_ == Rest::none && (whole < lines.size() || unpacked_ == 0)) rest_ = Rest::damaged;
  if (rest_ == Rest::damaged) lines.clear();
  whole = std::min(whole, lines.size());
  begun_line_.assign(lines, whole);
  lines.resize(whole);
  return rest_;
}

Result<ObjectLines::Rest> ObjectLines::next(std::string& lines) {
  if (std::exchange(begun_, true)) return fill(lines);
  PH_TRY(restart(skip_));
  PH_TRY(fill(lines));
  if (rest_ != Rest::more || !decompressor_) return rest_;
  // The checksum is at the end. Without a first pass, a consumer would get wrong lines before it learns of the damage.
  while (rest_ == Rest::more) PH_TRY(fill(lines));
  if (rest_ == Rest::damaged) return rest_;
  PH_TRY(restart(skip_));
  return fill(lines);
}

}  // namespace ph::bucket
