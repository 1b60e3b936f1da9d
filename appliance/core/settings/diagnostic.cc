#include "core/settings/diagnostic.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace ph::settings {

const char* severity_name(Severity severity) {
  return severity == Severity::error ? "error" : severity == Severity::warning ? "warning" : "note";
}

std::string Diagnostic::to_string(std::string_view file) const {
  std::string out(file);
  if (place.line) out += ":" + std::to_string(place.line) + ":" + std::to_string(place.column);
  out.append(": ").append(severity_name(severity)).append(": ");
  out += message;
  if (!hint.empty()) out += "; " + hint;
  return out;
}

void Diagnostics::add(Diagnostic d) {
  if (full())
    ++omitted_;
  else
    list_.push_back(std::move(d));
}

void Diagnostics::note(Place place, std::string message, std::string hint) {
  if (notes_.size() < kMax) notes_.push_back({Severity::note, place, std::move(message), std::move(hint)});
}

void Diagnostics::unsafe(Place place, std::string message, std::string hint) {
  if (unsafe_.size() < kMax) unsafe_.push_back({Severity::error, place, std::move(message), std::move(hint), true});
}

std::vector<Diagnostic> Diagnostics::take() {
  for (Diagnostic& each : std::exchange(unsafe_, {})) list_.push_back(std::move(each));
  for (Diagnostic& each : notes_) list_.push_back(std::move(each));
  notes_.clear();
  std::sort(list_.begin(), list_.end(), [](const Diagnostic& a, const Diagnostic& b) {
    return std::tie(a.place, a.severity, a.message) < std::tie(b.place, b.severity, b.message);
  });
  if (omitted_)
    list_.push_back({Severity::error, {}, std::to_string(omitted_) + " more are not shown", "correct these first"});
  omitted_ = 0;
  return std::move(list_);
}

}  // namespace ph::settings
