#include "core/migrate/mosquitto_config.h"

#include <algorithm>

#include "base/number_text.h"
#include "base/saved_text.h"
#include "base/utf8.h"
#include "core/migrate/mosquitto_options.h"

namespace ph::migrate {
namespace {

using Kind = MosquittoOptionKind;

/// Reads a number as atoi() does.
int64_t leading_number(std::string_view text) {
  if (text.starts_with('+')) text.remove_prefix(1);
  return number_at_start<int64_t>(text);
}

/// Orders files as Mosquitto does: without regard to case, and "A" before "a".
bool loads_before(const std::string& a, const std::string& b) {
  const auto key = [](char c) { return std::pair(c >= 'a' && c <= 'z' ? static_cast<char>(c - 32) : c, c); };
  return std::ranges::lexicographical_compare(a, b, {}, key, key);
}

/// Returns whether Mosquitto 2.0 opens the default listener because of this option.
bool opens_default_listener(const MosquittoOption& o) {
  constexpr std::string_view kNever[] = {"acl_file", "allow_anonymous", "auto_id_prefix",
                                         "http_dir", "max_topic_alias", "tls_version"};
  if (std::ranges::count(kNever, o.name) > 0) return false;
  if (o.name == "allow_zero_length_clientid") return o.value == "false";
  if (o.name == "max_connections") return leading_number(o.value) >= 0;
  if (o.name == "max_qos") return leading_number(o.value) != 2;
  return !(o.name == "protocol" && o.value == "mqtt") && !(o.name == "tls_keyform" && o.value == "pem") &&
         !(mosquitto_option(o.name)->form == Kind::Form::flag && o.value == "false");
}

std::unexpected<Error> malformed_option(const MosquittoOption& option, std::string_view why) {
  return fail(errors::malformed, option.place + ": `" + option.name + "` " + std::string(why));
}

/// Leaves the part of the value that Mosquitto uses.
Result<> apply_form(Kind::Form form, MosquittoOption& o) {
  std::string_view rest = o.value;
  if (form != Kind::Form::text && form != Kind::Form::line) o.value = std::string(take_word(rest));
  if (!is_utf8(o.value)) return malformed_option(o, "has a value that is not UTF-8");
  if (form != Kind::Form::flag) return {};
  if (o.value != "true" && o.value != "1" && o.value != "false" && o.value != "0")
    return malformed_option(o, "is true or false");
  o.value = o.value == "true" || o.value == "1" ? "true" : "false";
  return {};
}

class ConfigReader {
 public:
  explicit ConfigReader(const MosquittoFiles& files) : files_(files) { out_.listeners.emplace_back(); }

  Result<> read(const std::string& path, bool included) {
    PH_ASSIGN(const std::string text, files_.read(path));
    Position at{.included = included};
    size_t number = 0;
    for (std::string_view rest = text; !rest.empty();) {
      std::string_view line = without_blanks(take_line(rest));
      ++number;
      if (line.empty() || line.starts_with('#')) continue;
      const std::string_view name = take_word(line);
      PH_TRY(add({std::string(name), std::string(line), path + ":" + std::to_string(number)}, at));
    }
    return {};
  }

  MosquittoConfig finish() {
    MosquittoListener& first = out_.listeners.front();
    const std::vector<MosquittoOption>& rows = first.options.rows;
    const auto opener = std::ranges::find_if(rows, opens_default_listener);
    out_.local_only = out_.listeners.size() == 1 && !first.options.has("port") && !first.options.has("bind_address");
    first.is_default = true;
    first.port = first.options.number("port").value_or(1883);
    first.begin = {"listener", out_.local_only ? "localhost" : first.options.text("bind_address"),
                   opener == rows.end() ? "" : opener->place};
    if (!out_.local_only && opener == rows.end() && first.options.plugins.empty()) {
      out_.idle = rows;
      out_.listeners.erase(out_.listeners.begin());
    }
    for (MosquittoListener& l : out_.listeners) l.faults = unknown_;
    return std::move(out_);
  }

 private:
  /// Each file has its own.
  struct Position {
    bool included = false;
    size_t listener = 0;
    std::optional<size_t> bridge{}, plugin{};
  };

  Result<> add(MosquittoOption o, Position& at) {
    const Kind* const kind = mosquitto_option(o.name);
    const bool loads =
        o.name == "plugin" || o.name == "auth_plugin" || o.name == "global_plugin" || o.name == "plugin_load";
    const bool of_plugin = o.name.starts_with("plugin_opt_") || o.name.starts_with("auth_opt_");
    const bool structure = o.name == "include_dir" || o.name == "listener" || o.name == "connection" ||
                           o.name == "plugin_use" || o.name == "per_listener_settings";
    if (!kind && !loads && !of_plugin && !structure) return add_unknown(o, at), Result<>();
    if (o.value.empty()) return malformed_option(o, "has no value");
    if (kind) return add_option(std::move(o), *kind, at);
    if (loads) return load_plugin(std::move(o), at), Result<>();
    if (of_plugin && !at.plugin) return malformed_option(o, "without a plugin");
    if (of_plugin) {
      o.name.erase(0, o.name.find("opt_") + 4);
      out_.plugins[*at.plugin].options.rows.push_back(std::move(o));
      return {};
    }
    if (o.name == "include_dir") return at.included ? Result<>() : include(o.value);  // Mosquitto ignores nested ones
    if (o.name == "listener") return begin_listener(std::move(o), at);
    if (o.name == "plugin_use") return use_plugin(o, at);
    if (o.name == "per_listener_settings") return set_per_listener(std::move(o));
    PH_TRY(apply_form(Kind::Form::word, o));
    at.bridge = out_.bridges.size();
    out_.bridges.push_back({std::move(o.value), {}, {}});
    return {};
  }

  /// An unknown option could restrict the present bridge, or any listener.
  void add_unknown(const MosquittoOption& o, const Position& at) {
    constexpr size_t kUnknownMax = 16;
    const std::string fault =
        o.place + ": " + std::string(beginning(o.name, 64)) + ": this option is unknown, and could restrict access";
    if (at.bridge && out_.bridges[*at.bridge].faults.size() < kUnknownMax)
      out_.bridges[*at.bridge].faults.push_back(fault);
    if (!(at.bridge && o.name.starts_with("bridge_")) && unknown_.size() < kUnknownMax) unknown_.push_back(fault);
  }

  MosquittoOptions& access_options(const Position& at) {
    has_access_ = true;
    return per_listener_ ? out_.listeners[at.listener].options : out_.global;
  }

  Result<> add_option(MosquittoOption o, const Kind& kind, const Position& at) {
    PH_TRY(apply_form(kind.form, o));
    if (kind.scope == Kind::Scope::bridge && !at.bridge) return malformed_option(o, "without a `connection`");
    const bool of_default = o.name == "port" || o.name == "bind_address";
    MosquittoOptions& to = kind.scope == Kind::Scope::global   ? out_.global
                           : kind.scope == Kind::Scope::access ? access_options(at)
                           : kind.scope == Kind::Scope::bridge ? out_.bridges[*at.bridge].options
                                                               : out_.listeners[of_default ? 0 : at.listener].options;
    if (const MosquittoOption* before = kind.form == Kind::Form::text ? to.find(o.name) : nullptr;
        before && before->value != o.value)
      return malformed_option(o, "is set already in " + before->place);
    if (o.name == "port" && (leading_number(o.value) < 1 || leading_number(o.value) > UINT16_MAX))
      return malformed_option(o, "is no port");
    if (o.name == "listener_allow_anonymous") o.name = "allow_anonymous";
    if (o.name == "maximum_qos") o.name = "max_qos";
    to.rows.push_back(std::move(o));
    return {};
  }

  Result<> set_per_listener(MosquittoOption o) {
    PH_TRY(apply_form(Kind::Form::flag, o));
    const bool on = o.value == "true";
    if (has_access_ && on != per_listener_)
      return malformed_option(o, "must precede users, rules, plugins and allow_anonymous");
    per_listener_ = on;
    return {};
  }

  Result<> begin_listener(MosquittoOption o, Position& at) {
    std::string_view rest = o.value;
    const int64_t port = leading_number(take_word(rest));
    o.value = std::string(rest.starts_with('#') ? "" : take_word(rest));
    if (port < 0 || port > UINT16_MAX || (port == 0 && o.value.empty()) || !is_utf8(o.value))
      return malformed_option(o, "needs a port");
    at.listener = out_.listeners.size();
    out_.listeners.push_back({std::move(o), port, {}, {}});
    return {};
  }

  void load_plugin(MosquittoOption o, Position& at) {
    at.plugin = out_.plugins.size();
    std::string name;
    if (o.name == "plugin_load") {
      std::string_view rest = o.value;
      name = take_word(rest);
      o.value = std::string(rest);
    } else {
      (o.name == "global_plugin" ? out_.global : access_options(at)).plugins.push_back(*at.plugin);
    }
    out_.plugins.push_back({std::move(o), std::move(name), {}});
  }

  Result<> use_plugin(const MosquittoOption& o, Position& at) {
    const auto found = std::ranges::find(out_.plugins, o.value, &MosquittoPlugin::name);
    if (found == out_.plugins.end() || at.listener == 0)
      return malformed_option(o, "needs a `plugin_load` and a `listener` in front of it");
    at.plugin = static_cast<size_t>(found - out_.plugins.begin());
    out_.listeners[at.listener].options.plugins.push_back(*at.plugin);
    return {};
  }

  Result<> include(const std::string& directory) {
    PH_ASSIGN(std::vector<std::string> names, files_.list(directory));
    std::erase_if(names, [](const std::string& n) { return n.size() <= 5 || !n.ends_with(".conf"); });
    std::ranges::sort(names, loads_before);
    for (const std::string& name : names) PH_TRY(read(directory + "/" + name, true));
    return {};
  }

  const MosquittoFiles& files_;
  MosquittoConfig out_;
  std::vector<std::string> unknown_;  // messages
  bool per_listener_ = false;
  bool has_access_ = false;
};

}  // namespace

std::string_view take_word(std::string_view& text) {
  const std::string_view word = text.substr(0, text.find_first_of(" \t"));
  text = without_blanks(text.substr(word.size()));
  return word;
}

const MosquittoOption* MosquittoOptions::find(std::string_view name) const {
  const auto found =
      std::find_if(rows.rbegin(), rows.rend(), [name](const MosquittoOption& o) { return o.name == name; });
  return found == rows.rend() ? nullptr : &*found;
}

std::string MosquittoOptions::text(std::string_view name) const {
  const MosquittoOption* const found = find(name);
  return found ? found->value : std::string();
}

bool MosquittoOptions::flag(std::string_view name, bool otherwise) const {
  return has(name) ? text(name) == "true" : otherwise;
}

std::optional<int64_t> MosquittoOptions::number(std::string_view name) const {
  return has(name) ? std::optional(leading_number(text(name))) : std::nullopt;
}

std::vector<std::string> MosquittoOptions::differences(TomlOutput& to) const {
  std::vector<std::string> faults;
  for (const MosquittoOption& o : rows) {
    const Kind& kind = *mosquitto_option(o.name);
    if (kind.remedy.empty() || o.value == kind.harmless || find(o.name) != &o) continue;
    if (kind.effect == Kind::Effect::restricts)
      faults.push_back(o.about(kind.remedy));
    else
      to.note(o.name + " " + o.value + ": " + std::string(kind.remedy));
  }
  return faults;
}

Result<MosquittoConfig> read_mosquitto_config(const std::string& path, const MosquittoFiles& files) {
  ConfigReader reader(files);
  PH_TRY(reader.read(path, false));
  return reader.finish();
}

}  // namespace ph::migrate
