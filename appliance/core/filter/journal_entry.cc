#include "core/filter/journal_entry.h"

#include <algorithm>
#include <charconv>

#include "base/utf8.h"
#include "core/filter/json_strings.h"
#include "core/filter/unescaped.h"

namespace ph::filter {
namespace {

/// Calls visit(byte, its place) for the numbers from `at` on, which commas separate. Returns the place behind them.
template <class Visit>
size_t for_each_number(ByteView text, size_t at, const Visit& visit) {
  const auto behind_spaces = [text](size_t from) { return std::min(text.find_first_not_of(' ', from), text.size()); };
  for (;; ++at) {
    uint8_t byte = 0;
    at = behind_spaces(at);
    const auto [last, fault] = std::from_chars(text.data() + at, text.data() + text.size(), byte);
    if (fault != std::errc()) return at;
    const auto end = static_cast<size_t>(last - text.data());
    visit(static_cast<char>(byte), Extent{at, end});
    at = behind_spaces(end);
    if (!text.substr(at).starts_with(',')) return at;
  }
}

/// Reads the array at the front of `text` into `bytes`. Returns its size, or 0 if it is no array of bytes.
size_t read_byte_array(ByteView text, std::string& bytes) {
  bytes.clear();
  const size_t end = for_each_number(text, 1, [&bytes](char byte, Extent) { bytes.push_back(byte); });
  return !bytes.empty() && text.substr(end).starts_with(']') ? end + 1 : 0;
}

bool is_whole_entry(ByteView line, const std::vector<Extent>& strings) {
  return line.starts_with('{') && std::ranges::any_of(strings, [line](Extent string) {
           return string.of(line) == "__CURSOR" && is_key(line, string);
         });
}

/// Returns the closing quote of the name at the end of `before`, with the backslashes of its level of JSON in JSON.
/// Returns an empty text unless it can be the name of a field of the journal.
ByteView quote_of_field(ByteView before) {
  const size_t quote = before.find_last_not_of(": [");
  if (quote == ByteView::npos || quote == 0 || before[quote] != '"') return {};
  const size_t last = before.find_last_not_of('\\', quote - 1);
  if (last == ByteView::npos || (before[last] >= 'a' && before[last] <= 'z')) return {};
  return before.substr(last + 1, quote - last);
}

/// An empty replacement becomes a space, because the commas around it stay.
std::string as_numbers(ByteView replacement, Extent /*place*/) {
  std::string out;
  for (const char c : replacement.empty() ? " " : replacement)
    out.append(out.empty() ? "" : ",").append(std::to_string(static_cast<uint8_t>(c)));
  return out;
}

/// Has only the escapes that journalctl writes. Other bytes stay, so that patterns see them as in a line of a file.
void append_journal_string(std::string& out, ByteView bytes) {
  constexpr ByteView kEscaped = "\"\\\n\t", kLetters = "\"\\nt";
  out.push_back('"');
  for (const char c : bytes) {
    const size_t escape = kEscaped.find(c);
    if (escape != ByteView::npos) out.push_back('\\');
    out.push_back(escape == ByteView::npos ? c : kLetters[escape]);
  }
  out.push_back('"');
}

/// journalctl's rule for a value that it prints as a string. Tabs and newlines are escapes here.
bool is_journal_text(ByteView escaped) {
  while (!escaped.empty()) {
    const auto [point, size] = first_character(escaped);
    if (size == 0 || point < ' ' || (point >= 0x7F && point <= 0x9F)) return false;
    escaped.remove_prefix(size);
  }
  return true;
}

}  // namespace

std::optional<LineForm> journal_form(ByteView line) {
  if (!line.starts_with('{') || !line.contains('[') || !line.contains(R"(__CURSOR")")) return std::nullopt;
  const std::vector<Extent> strings = json_strings(line);
  if (!is_whole_entry(line, strings)) return std::nullopt;
  LineForm form;
  form.reset(line, {0, line.size()});
  std::string bytes;
  size_t copied = 0;
  for (size_t at = line.find('['); at != ByteView::npos; at = line.find('[', at + 1)) {
    const auto string = std::ranges::upper_bound(strings, at, {}, &Extent::end);
    const size_t size = string != strings.end() && string->begin <= at ? 0 : read_byte_array(line.substr(at), bytes);
    if (size == 0) continue;
    form.append(line.substr(copied, at - copied), append_unchanged);
    append_journal_string(form.line, bytes);
    copied = at + size;
  }
  if (copied == 0) return std::nullopt;
  form.append(line.substr(copied), append_unchanged);
  return form;
}

std::optional<Decoded> with_journal_strings(ByteView line, bool piece) {
  constexpr size_t kQuoteSizeMax = 256;  // at the depth of LineViews::kLevelsMax
  if (!piece && !line.contains("__CURSOR")) return std::nullopt;
  // journal_form() has the own arrays of a whole entry, but not those of another entry in its message.
  const size_t quote_size_min = !piece && is_whole_entry(line, json_strings(line)) ? 2 : 1;
  Decoded out(line, as_numbers);
  size_t copied = 0;
  ByteView quote = "\"";
  // Decodes the numbers from `first` on, if they end with the array or the line.
  const auto decode = [&](size_t first) {
    size_t numbers = 0;
    const size_t end = for_each_number(line, first, [&numbers](char, Extent) { ++numbers; });
    if (numbers < 2 || (end < line.size() && line[end] != ']')) return;
    if (first > 0 && line[first - 1] == '[') {
      out.copy({copied, first - 1});
      out.put({first - 1, first}, quote);
    }
    for_each_number(line, first, [&](char byte, Extent place) {
      const size_t backslashes = byte == '"' || byte == '\\' ? 2 * quote.size() - 1 : 0;
      out.put(place, std::string(backslashes, '\\') + byte);
    });
    if (end < line.size()) out.put({end, end + 1}, quote);
    copied = std::min(end + 1, line.size());
  };
  if (piece) decode(line.starts_with(',') ? 1 : 0);
  for (size_t at = line.find('[', copied); at != ByteView::npos; at = line.find('[', at + 1)) {
    const ByteView before = line.substr(0, at).substr(at - std::min(at, 2 * kQuoteSizeMax));
    const ByteView own = quote_of_field(before);
    // A field with several values has an array for each.
    const bool next_value = copied > 0 && Extent{copied, at}.of(line) == ",";
    if (!next_value && (own.size() < quote_size_min || own.size() > kQuoteSizeMax)) continue;
    if (!next_value) quote = own;
    decode(at + 1);
  }
  if (copied == 0) return std::nullopt;
  out.copy({copied, line.size()});
  return out;
}

std::string with_byte_arrays(std::string line, size_t size_max) {
  std::string out;
  size_t copied = 0;
  for (const Extent string : json_strings(line)) {
    if (is_journal_text(string.of(line)) || is_key(line, string)) continue;
    out.append(line, copied, string.begin - 1 - copied).push_back('[');
    const Unescaped plain(string.of(line));
    for (const char c : plain.text()) out.append(std::to_string(static_cast<uint8_t>(c))).push_back(',');
    out.back() = ']';
    copied = string.end + 1;
  }
  out.append(line, copied);
  return out.size() <= size_max ? out : line;
}

}  // namespace ph::filter
