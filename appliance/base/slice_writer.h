// SliceWriter: makes many small slices in few allocations. They share buffers, each as large as all before it, up to
// 64 KiB. One thread; the slices may go to others.
#pragma once

#include <algorithm>
#include <memory>
#include <string>

#include "base/bytes.h"

namespace ph {

class SliceWriter {
 public:
  /// Returns an empty string for the beginning of the next slice.
  std::string& head() {
    head_.clear();
    return head_;
  }
  /// Returns the head, followed by `rest`.
  Slice finish(ByteView rest) {
    const size_t size = head_.size() + rest.size();
    if (!buffer_ || buffer_->size() + size > buffer_->capacity()) {
      buffer_ = std::make_shared<std::string>();
      buffer_->reserve(std::max(size, std::min(written_, kBufferMax)));
    }
    const size_t begin = buffer_->size();
    buffer_->append(head_).append(rest);  // within its capacity, so earlier slices stay valid
    written_ += size;
    Slice out(buffer_, ByteView(*buffer_).substr(begin));
    if (size > kBufferMax) buffer_.reset();  // it must not outlast its only slice
    return out;
  }

 private:
  static constexpr size_t kBufferMax = 64 << 10;

  std::string head_;
  std::shared_ptr<std::string> buffer_;
  size_t written_ = 0;
};

}  // namespace ph
