// SetupCode: the proof that the person who creates the first account has access to the machine. It is only in memory,
// and is created when it is shown for the first time. Pure; the owner provides the time.
#pragma once

#include <string>

#include "base/time.h"
#include "port/crypto.h"

namespace ph::dashboard {

class SetupCode {
 public:
  static constexpr Duration kLife = 24h;

  /// Returns the code as "ABCD-EFGH-JKMN", which has 60 bits. Replaces an expired one.
  std::string show(const port::Crypto& crypto, Instant now) {
    constexpr ByteView kSymbols = "23456789ABCDEFGHJKLMNPQRSTUVWXYZ";  // without those that look alike
    if (valid(now).empty()) {
      code_ = crypto.random(12);
      for (char& c : code_) c = kSymbols[static_cast<unsigned char>(c) % kSymbols.size()];
      until_ = now + kLife;
    }
    return code_.substr(0, 4) + "-" + code_.substr(4, 4) + "-" + code_.substr(8);
  }
  /// Returns the code as normalized() does; empty if there is no valid one.
  ByteView valid(Instant now) const { return now < until_ ? ByteView(code_) : ByteView(); }
  Instant until() const { return until_; }
  void clear() { code_.clear(); }

  /// Returns a typed code in capitals, without dashes and spaces.
  static std::string normalized(ByteView typed) {
    std::string out;
    for (const char c : typed)
      if (c != '-' && c != ' ') out += c >= 'a' && c <= 'z' ? static_cast<char>(c - 32) : c;
    return out;
  }

 private:
  std::string code_;
  Instant until_{};
};

}  // namespace ph::dashboard
