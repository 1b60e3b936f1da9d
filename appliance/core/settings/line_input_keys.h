// The keys of [[input]], and the checks that compare several of them.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "core/settings/address.h"
#include "core/settings/at.h"
#include "core/settings/schema.h"

namespace ph::settings {

std::vector<TableInfo> input_tables();
void read_inputs(const Value& root, std::vector<LineInput>& into, Diagnostics& out);
void write_inputs(const std::vector<LineInput>& from, std::string& out);

/// The checks that inputs share with other tables. Each reports its errors.
struct ValueChecks {
  using Text = std::function<void(const std::string& text, Place place, std::string_view key)>;
  Text name;
  Text mask;
  std::function<void(const HostPort& at, Place place)> tcp_port;  // no other listener uses it
};

/// Reports the errors of all inputs, and sets the defaults that depend on other keys.
void check_inputs(Settings& settings, const At& root, const ValueChecks& checks, Diagnostics& out);

}  // namespace ph::settings
