// Indirect: a member with the semantics of a value, whose type may be incomplete, like std::indirect of C++26.
//
// Most of the program includes settings.h, but only one output reads the settings of its protocol. With this member,
// an edit of them rebuilds that output alone. indirect.cc lists the types.
#pragma once

#include <memory>

namespace ph::settings {

/// Always has a value, so a move copies it.
template <class T>
class Indirect {
 public:
  Indirect();
  Indirect(const Indirect& other);
  Indirect& operator=(const Indirect& other);
  ~Indirect();
  bool operator==(const Indirect& other) const;

  T& operator*() { return *value_; }
  const T& operator*() const { return *value_; }
  const T* operator->() const { return value_.get(); }

 private:
  std::unique_ptr<T> value_;
};

}  // namespace ph::settings
