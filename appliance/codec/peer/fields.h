// Encoding of the structs in packets.h. PH_FIELDS lists the members of a struct in the order of their encoding:
//
//   number, bool   varint
//   enum           varint; the reader of the struct checks the range
//   string         varint size, bytes
//   vector         varint count, the elements
//   struct         its members; inside another struct as a string
//   variant        varint index of the alternative, its members
//
// A reader ignores bytes after the last member of a struct, so a later version can append members. kMayEnd precedes
// them in the list: if the bytes end there, the remaining members keep their defaults, which must be 0 or empty. A
// writer omits them if they all have these.
#pragma once

#include <limits>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/coding.h"

// The functions are templates, so that only a source that encodes a struct pays for compiling them. A plain function
// that returns a tuple of the members would be compiled in each source that includes the struct.
#define PH_FIELDS(...)                     \
  using HasFields = void;                  \
  template <class Visitor>                 \
  auto visit_fields(Visitor visit) {       \
    return visit(__VA_ARGS__);             \
  }                                        \
  template <class Visitor>                 \
  auto visit_fields(Visitor visit) const { \
    return visit(__VA_ARGS__);             \
  }

namespace ph::peer {

inline constexpr uint64_t kElementsMax = uint64_t{1} << 22;  // of one vector

struct MayEnd {};
inline constexpr MayEnd kMayEnd;

template <class T>
std::string pack(const T& value);
/// Returns nullopt if the bytes are too short, or if a number or alternative is out of range.
template <class T>
std::optional<T> unpack(ByteView bytes);

namespace fields_detail {

template <class T>
concept Struct = requires { typename T::HasFields; };

template <class T>
size_t size_of_members(const T& value);

/// Returns the number of bytes that put() appends if no member is omitted.
template <class T>
size_t size_of(const T& value) {
  if constexpr (std::is_same_v<T, MayEnd>) {
    return 0;
  } else if constexpr (std::is_integral_v<T> || std::is_enum_v<T>) {
    return varint_size(static_cast<uint64_t>(value));
  } else if constexpr (std::is_same_v<T, std::string>) {
    return varint_size(value.size()) + value.size();
  } else if constexpr (Struct<T>) {
    const size_t size = size_of_members(value);
    return varint_size(size) + size;
  } else {
    size_t size = varint_size(value.size());
    for (const auto& element : value) size += size_of(element);
    return size;
  }
}

template <class T>
size_t size_of_members(const T& value) {
  return value.visit_fields([](const auto&... member) { return (size_t{0} + ... + size_of(member)); });
}

template <class T>
void put(std::string& out, const T& value) {
  if constexpr (std::is_integral_v<T>) {
    put_varint(out, value);
  } else if constexpr (std::is_enum_v<T>) {
    put_varint(out, static_cast<uint64_t>(value));
  } else if constexpr (std::is_same_v<T, std::string>) {
    put_sized(out, value);
  } else if constexpr (Struct<T>) {
    put_sized(out, pack(value));
  } else {
    put_varint(out, value.size());
    for (const auto& element : value) put(out, element);
  }
}

template <class T>
bool get_members(Reader& in, T& value);

template <class T>
bool get(Reader& in, T& value) {
  if constexpr (std::is_integral_v<T>) {
    const uint64_t number = in.varint();
    value = static_cast<T>(number);
    if (number > uint64_t{std::numeric_limits<T>::max()}) return false;
  } else if constexpr (std::is_enum_v<T>) {
    std::underlying_type_t<T> number{};
    if (!get(in, number)) return false;
    value = static_cast<T>(number);
  } else if constexpr (std::is_same_v<T, std::string>) {
    value = in.sized();
  } else if constexpr (Struct<T>) {
    Reader inner(in.sized());
    if (!get_members(inner, value)) return false;
  } else {
    const uint64_t count = in.varint();
    if (count > kElementsMax) return false;
    while (value.size() < count)
      if (!get(in, value.emplace_back())) return false;
  }
  return in.ok();
}

template <class T>
bool get_members(Reader& in, T& value) {
  bool ended = false;
  const auto get_member = [&]<class Member>(Member& member) {
    if constexpr (std::is_same_v<Member, const MayEnd>) {
      ended = in.at_end();
      return true;
    } else {
      return ended || get(in, member);
    }
  };
  return value.visit_fields([&](auto&... member) { return (get_member(member) && ...); });
}

template <class... T>
bool get_alternative(Reader& in, std::variant<T...>& value) {
  uint64_t index = in.varint();
  return ((index-- == 0 && get_members(in, value.template emplace<T>())) || ...);
}

}  // namespace fields_detail

template <class T>
std::string pack(const T& value) {
  std::string out;
  size_t may_end = std::string::npos;
  const auto may_omit = [&] {
    return may_end <= out.size() && out.find_first_not_of('\0', may_end) == std::string::npos;
  };
  const auto put_member = [&]<class Member>(const Member& member) {
    if constexpr (std::is_same_v<Member, MayEnd>) {
      if (!may_omit()) may_end = out.size();
    } else {
      fields_detail::put(out, member);
    }
  };
  const auto put_members = [&](const auto& whole) {
    out.reserve(out.size() + fields_detail::size_of_members(whole));  // instead of three allocations for 100 bytes
    whole.visit_fields([&](const auto&... member) { (put_member(member), ...); });
  };
  if constexpr (fields_detail::Struct<T>) {
    put_members(value);
  } else {
    put_varint(out, value.index());
    std::visit(put_members, value);
  }
  if (may_omit()) out.resize(may_end);
  return out;
}

template <class T>
std::optional<T> unpack(ByteView bytes) {
  Reader in(bytes);
  std::optional<T> out(std::in_place);
  if constexpr (fields_detail::Struct<T>) {
    if (!fields_detail::get_members(in, *out)) out.reset();
  } else {
    if (!fields_detail::get_alternative(in, *out)) out.reset();
  }
  return out;
}

}  // namespace ph::peer
