// KnownAddresses: the last answer for each name, for the time in which no name server answers (RFC 8767). It is only in
// memory. If a server says that the name does not exist, the answer is forgotten: its address may have a new owner.
#pragma once

#include <boost/asio/ip/address.hpp>
#include <map>
#include <string>
#include <vector>

#include "base/result.h"

namespace ph::io {

using Addresses = std::vector<boost::asio::ip::address>;

class KnownAddresses {
 public:
  static constexpr size_t kNamesMax = 1024;  // a further name displaces another one

  /// Takes the outcome of look_up(), and returns it, or the last answer in place of a temporary failure.
  Result<Addresses> update(const std::string& host, Result<Addresses> found) {
    if (found) {
      if (known_.size() >= kNamesMax && !known_.contains(host)) known_.erase(known_.begin());
      known_[host] = *found;
    } else if (found.error().os_error == 0) {
      known_.erase(host);
    } else if (known_.contains(host)) {
      return of(host);
    }
    return found;
  }
  /// Returns no address for an unknown name.
  Addresses of(const std::string& host) const {
    const auto found = known_.find(host);
    return found == known_.end() ? Addresses() : found->second;
  }

 private:
  std::map<std::string, Addresses> known_;
};

}  // namespace ph::io
