// Feed: sends an update to an action as its body: first the header, then the chunks that the disk does not hold.
#pragma once

#include <cstdint>
#include <string>
#include <thread>

#include "base/result.h"
#include "host/helper/descriptor.h"
#include "host/update/source.h"

namespace ph::update {

class Feed {
 public:
  /// Sends `header`, then the rest of `source` if there is one, with at most `rate` bytes per second (0: no limit).
  static Result<std::unique_ptr<Feed>> start(std::string header, UpdateSource* source, uint64_t rate);
  ~Feed();
  Feed(const Feed&) = delete;
  Feed& operator=(const Feed&) = delete;

  /// Returns the descriptor that the action reads.
  int descriptor() const { return output_.get(); }
  /// Stops sending. Returns the error of the source, if it failed.
  Result<> finish();

 private:
  Feed() = default;
  void run(const std::string& header, UpdateSource* source, uint64_t rate);

  host::Descriptor output_, input_;
  Result<> result_;
  std::thread thread_;
};

}  // namespace ph::update
