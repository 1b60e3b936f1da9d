#include "store/chunk/block_bytes.h"

#include <algorithm>
#include <utility>

namespace ph::chunk {

Result<ByteView> FileWindow::read(port::File& file, uint64_t offset, size_t size, uint64_t end) {
  constexpr size_t kAhead = 16UL * 1024;
  if (offset < offset_ || offset - offset_ + size > bytes_.size()) {
    offset_ = offset;
    bytes_.resize(std::min<uint64_t>(std::max(size, kAhead), end - std::min(end, offset)));
    const Result<size_t> got = file.read_at(offset, bytes_.data(), bytes_.size());
    bytes_.resize(got.value_or(0));
    if (!got) return std::unexpected(got.error());
  }
  return ByteView(bytes_).substr(offset - offset_, size);
}

Result<ByteView> BlockBytes::read(uint64_t offset, uint64_t before, size_t size) {
  if (!file_) {
    PH_ASSIGN(file_, chunks_.read(chunk_));
    PH_ASSIGN(const auto former, former_size(*file_, how_));
    repacked_ = former.has_value();
  }
  PH_ASSIGN(const ByteView bytes, how_ == Compression::none
                                      ? window_.read(*file_, offset + before, size, chunk_.end_offset)
                                  : repacked_ ? unpack(offset, before, size)
                                              : inflate(offset, before, size));
  if (bytes.size() != size) return fail(errors::damaged);
  return bytes;
}

Result<ByteView> BlockBytes::inflate(uint64_t offset, uint64_t before, size_t size) {
  constexpr size_t kInputBytes = 4096;
  Member& m = member_;
  if (!m.decompressor || m.offset != offset || m.before > before)
    m = {.decompressor = m.ended ? std::move(m.decompressor) : StreamDecompressor::make(format_of(how_)),
         .offset = offset,
         .consumed = offset};
  while (m.before + m.output.size() < before + size) {
    if (m.ended) return fail(errors::damaged);
    const size_t passed = std::min<uint64_t>(before - m.before, m.output.size());
    m.output.erase(0, passed);
    m.before += passed;
    PH_ASSIGN(const ByteView input, window_.read(*file_, m.consumed, kInputBytes, chunk_.end_offset));
    PH_ASSIGN(const StreamDecompressor::Step step, step_in_chunk(*m.decompressor, input, m.output));
    if (step.consumed + step.produced == 0 && !step.member_ended) return fail(errors::damaged);
    m.consumed += step.consumed;
    m.ended = step.member_ended;
  }
  return ByteView(m.output).substr(before - m.before, size);
}

Result<ByteView> BlockBytes::unpack(uint64_t offset, uint64_t before, size_t size) {
  if (offset < section_.first || offset >= section_.last) {
    PH_ASSIGN(section_, read_section(*file_, how_, offset));
    frame_ = frame_lines_ = 0;
  }
  for (; frame_ < section_.frames.size() && section_.first < offset; ++frame_) {
    section_.first += section_.frames[frame_].size;
    frame_lines_ += section_.frames[frame_].line_bytes;
  }
  if (section_.first != offset || frame_lines_ + before > section_.lines.size()) return fail(errors::damaged);
  return ByteView(section_.lines).substr(frame_lines_ + before, size);
}

}  // namespace ph::chunk
