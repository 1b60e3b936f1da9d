// SizeEvidence: decides whether one server has refused a request for its size, if it does not say so. Pure.
// core/delivery/docs/README.md has the reasons. All sizes are those of bodies before compression.
#pragma once

#include <cstddef>
#include <cstdint>

namespace ph::post {

class SizeEvidence {
 public:
  /// The server has answered a request with events, and not with 502.
  void answered(size_t bytes, bool accepted);
  /// The server may have been restarted with another limit.
  void forget() { *this = {}; }

  /// An OTLP server has rejected several events with status 400. Returns true if the request should be divided.
  bool blames_rejection(size_t bytes);

  /// The connection has ended without a response, or a proxy has answered 502. Returns true if the server should get a
  /// request without events now. Pass its status to blames_cut().
  bool cut(size_t bytes, uint64_t events);
  /// `status`: 0 if there is no response. Returns true if the request that was cut is too large.
  bool blames_cut(int status);

 private:
  static constexpr unsigned kCutsMax = 4;

  size_t accepted_bytes_ = 0;  // the largest since the last rejection or cut
  size_t answered_bytes_ = 0;  // the largest since the first of `cuts_`
  size_t cut_bytes_ = 0;       // of the last cut
  unsigned cuts_ = 0;          // of requests that were larger than all answered ones
  bool conclusive_ = false;    // the last cut
};

}  // namespace ph::post
