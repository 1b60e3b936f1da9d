#include "host/system/running_routes.h"

#include <bit>
#include <cstring>
#include <iterator>
#include <sstream>

#include "base/number_text.h"

namespace ph::host {
namespace {

constexpr size_t kMappedBytes = 12;  // in front of an IPv4 address (core/security/address.h)

uint32_t number_of_hex(std::string_view digits) {
  return parse_number<uint32_t>(digits, 16).value_or(0);
}

/// The kernel prints the four bytes as one number of the processor.
security::Address ipv4_of_hex(std::string_view digits) {
  security::Address out;
  out.bytes[kMappedBytes - 2] = out.bytes[kMappedBytes - 1] = 0xFF;
  const uint32_t number = number_of_hex(digits);
  std::memcpy(&out.bytes[kMappedBytes], &number, sizeof number);
  return out;
}

security::Address ipv6_of_hex(std::string_view digits) {
  security::Address out;
  for (size_t i = 0; i < out.bytes.size() && 2 * i < digits.size(); ++i)
    out.bytes[i] = static_cast<uint8_t>(number_of_hex(digits.substr(2 * i, 2)));
  return out;
}

std::optional<security::Address> unless_zero(std::string_view digits, const security::Address& gateway) {
  return digits.find_first_not_of('0') == digits.npos ? std::nullopt : std::optional(gateway);
}

/// Returns the words of each line that has `columns` of them.
std::vector<std::vector<std::string>> route_rows(const std::string& table, size_t columns) {
  std::vector<std::vector<std::string>> out;
  std::istringstream lines(table);
  for (std::string line; std::getline(lines, line);) {
    std::istringstream words(line);
    std::vector<std::string> row(std::istream_iterator<std::string>(words), {});
    if (row.size() == columns) out.push_back(std::move(row));
  }
  return out;
}

}  // namespace

RunningRoutes parse_running_routes(const std::string& ipv4, const std::string& ipv6) {
  RunningRoutes out;
  // interface, destination, gateway, flags, references, uses, metric, mask, MTU, window, round trip
  for (const auto& row : route_rows(ipv4, 11)) {
    if (row[1] == "Destination") continue;  // the heading
    const auto prefix =
        static_cast<uint8_t>(8 * kMappedBytes + static_cast<size_t>(std::popcount(number_of_hex(row[7]))));
    out[row[0]].push_back({{ipv4_of_hex(row[1]), prefix}, unless_zero(row[2], ipv4_of_hex(row[2])), {}});
  }
  // destination, its prefix, source, its prefix, gateway, metric, references, uses, flags, interface
  for (const auto& row : route_rows(ipv6, 10)) {
    const auto prefix = static_cast<uint8_t>(number_of_hex(row[1]));
    out[row[9]].push_back({{ipv6_of_hex(row[0]), prefix}, unless_zero(row[4], ipv6_of_hex(row[4])), {}});
  }
  return out;
}

}  // namespace ph::host
