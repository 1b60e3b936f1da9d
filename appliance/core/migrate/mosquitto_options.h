// The options of mosquitto.conf(5) in versions 2.0 and 2.1: how Mosquitto reads each, and what the converter does with
// it.
#pragma once

#include <cstdint>
#include <string_view>

namespace ph::migrate {

struct MosquittoOptionKind {
  enum class Scope : uint8_t {
    global,
    listener,
    access,  // of a listener after `per_listener_settings true`, otherwise global
    bridge,
  };
  enum class Form : uint8_t {
    flag,    // true, false, 1 or 0; the rest of the line is ignored
    number,  // the digits at the beginning
    word,    // up to the first space
    text,    // the rest of the line, also behind a '#'. Only once in a section
    line,    // the same, any number of times
  };
  enum class Effect : uint8_t {
    converted,
    none,      // clients notice no difference
    differs,   // the output has a note, and permits no more
    restricts  // the listener or bridge is disabled
  };

  std::string_view name;
  Scope scope;
  Form form;
  Effect effect = Effect::converted;
  std::string_view harmless = {};  // the value with which the option neither differs nor restricts
  std::string_view remedy = {};
};

/// Returns null for an unknown option, and for those that begin a section, load a plugin or include files.
const MosquittoOptionKind* mosquitto_option(std::string_view name);

/// Returns whether a cipher list of OpenSSL includes all suites of tls_profile = "strict" for certificates.
bool includes_strict_suites(std::string_view ciphers);

}  // namespace ph::migrate
