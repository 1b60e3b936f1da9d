// LinePart: bytes that wait for the file of a category. Envelopes can be a hundred times as long as their events, so a
// part may have only their size, and a function that makes them when the disk thread writes them.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "base/bytes.h"
#include "base/result.h"

namespace ph::chunk {

class LinePart {
 public:
  using Make = std::function<std::string()>;

  explicit LinePart(Slice bytes) : bytes_(std::move(bytes)), size_(bytes_.size()) {}
  /// `make` returns the same whole lines with each call, on any thread.
  LinePart(size_t size, Make make) : size_(size), make_(std::make_shared<const Make>(std::move(make))) {}

  size_t size() const { return size_; }
  bool in_memory() const { return !make_; }
  bool ends_line() const { return make_ || bytes_.view().ends_with('\n'); }
  Slice bytes() const {
    if (!make_) return bytes_;
    Slice made((*make_)());
    PH_ASSERT(made.size() == size_, "the committed size of a file is the sum of its parts");
    return made;
  }

 private:
  Slice bytes_;
  size_t size_;
  std::shared_ptr<const Make> make_;
};

}  // namespace ph::chunk
