// DeviceAuthority: issues the certificates of a fleet's devices from the files of pki.h. It reads the authority once,
// and writes nothing, because one import can have many thousands. Errors: pki.*
#pragma once

#include <memory>
#include <string>

#include "io/tls/pki.h"

namespace ph::io {

class DeviceAuthority {
 public:
  static Result<std::unique_ptr<DeviceAuthority>> open(const std::string& directory);
  ~DeviceAuthority();

  struct Issued {
    std::string certificate;  // both PEM
    std::string key;
  };
  /// Returns a new key, and a certificate with the role client and no other name. It lasts as long as the authority.
  Result<Issued> issue(const std::string& common_name, WallTime now);

 private:
  struct State;
  DeviceAuthority();

  std::unique_ptr<State> state_;
};

}  // namespace ph::io
