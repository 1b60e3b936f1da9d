#include "core/filter/line_form.h"

#include <algorithm>

#include "base/ascii.h"
#include "base/base64.h"
#include "base/result.h"
#include "base/utf8.h"

namespace ph::filter {
namespace {

/// Bytes that the line has unchanged, or one escaped character.
struct CopiedRun {
  Extent source, line;
  Escape escape = nullptr;
  bool escaped() const { return source.size() != line.size(); }
};

/// Returns the runs in the order of the line.
std::vector<CopiedRun> runs_of(const LineForm& form) {
  std::vector<CopiedRun> out;
  std::string escaped;
  for (const auto& [source, first_place, escape] : form.parts) {
    size_t begin = source.begin, place = first_place;
    const auto add = [&, with = escape](size_t end, size_t line_size) {
      if (begin < end) out.push_back({{begin, end}, {place, place + line_size}, with});
      begin = end;
      place += line_size;
    };
    for (size_t at = source.begin, size = 0; at < source.end; at += size) {
      const ByteView rest = Extent{at, source.end}.of(form.original);
      size = std::max<size_t>(first_character(rest).size, 1);
      if (is_letter(rest[0]) || is_digit(rest[0])) continue;
      escaped.clear();
      escape(escaped, rest.substr(0, size));
      if (escaped.size() == size) continue;
      add(at, at - begin);
      add(at + size, escaped.size());
    }
    add(source.end, source.end - begin);
    PH_ASSERT(place <= form.line.size(), "the form of a character does not depend on its neighbours");
  }
  return out;
}

/// Returns the places of secrets in the other text. `from` and `to` select the sides of the runs.
std::vector<Secret> carry_over(const std::vector<Secret>& secrets, const std::vector<CopiedRun>& runs,
                               Extent CopiedRun::* from, Extent CopiedRun::* to) {
  std::vector<Secret> out;
  auto previous = secrets.end();
  for (const CopiedRun& run : runs) {
    const Extent here = run.*from, there = run.*to;
    for (auto secret = std::ranges::upper_bound(secrets, here.begin, {}, &Secret::end);
         secret != secrets.end() && secret->begin < here.end; previous = secret++) {
      const Extent place = run.escaped() ? there
                                         : Extent{there.begin + std::max(secret->begin, here.begin) - here.begin,
                                                  there.begin + std::min(secret->end, here.end) - here.begin};
      if (secret == previous && out.back().end == place.begin) {
        out.back().end = place.end;
      } else if (to == &CopiedRun::line) {
        run.escape(out.emplace_back(Secret{place.begin, place.end, {}}).replacement, secret->replacement);
      } else {
        out.push_back({place.begin, place.end, std::string(kReplacement)});
      }
    }
  }
  return out;
}

/// In "#0124111", the first digits are a newline, and no part of a secret.
void spare_escapes(std::vector<Secret>& in_line, const std::vector<CopiedRun>& runs) {
  for (Secret& secret : in_line) {
    const auto run = std::ranges::upper_bound(runs, secret.begin, {}, [](const auto& each) { return each.line.end; });
    if (run != runs.end() && run->escaped() && run->line.begin < secret.begin) secret.begin = run->line.end;
  }
  std::erase_if(in_line, [](const Secret& secret) { return secret.begin >= secret.end; });
}

Extent extent_in(ByteView text, ByteView part) {
  const auto begin = static_cast<size_t>(part.data() - text.data());
  PH_ASSERT(begin <= text.size() && part.size() <= text.size() - begin, "the bytes lie in the original");
  return {begin, begin + part.size()};
}

}  // namespace

void LineForm::reset(ByteView text, Extent piece) {
  original = text;
  event = piece;
  open = false;
  line.clear();
  parts.clear();
  texts.clear();
  base64 = {};
  removed.clear();
}

void LineForm::append(ByteView bytes, Escape escape) {
  if (bytes.empty()) return;
  parts.push_back({extent_in(original, bytes), line.size(), escape});
  escape(line, bytes);
}

void LineForm::append_base64() {
  base64.begin = line.size();
  base64.end = line.append(security::base64_encode(event.of(original))).size();
}

void LineForm::add_text(ByteView bytes, bool in_json) {
  if (!bytes.empty()) texts.push_back({extent_in(original, bytes), in_json});
}

bool LineForm::has_removed(ByteView bytes) const {
  if (bytes.empty()) return false;
  const Extent extent = extent_in(original, bytes);
  const auto secret = std::ranges::upper_bound(removed, extent.begin, {}, &Secret::end);
  return secret != removed.end() && secret->begin < extent.end;
}

std::string LineForm::without_removed(ByteView bytes) const {
  if (bytes.empty()) return {};
  Extent rest = extent_in(original, bytes);
  std::string out;
  for (auto secret = std::ranges::upper_bound(removed, rest.begin, {}, &Secret::end);
       secret != removed.end() && secret->begin < rest.end; ++secret) {
    out.append(Extent{rest.begin, std::max(rest.begin, secret->begin)}.of(original)).append(secret->replacement);
    rest.begin = std::min(secret->end, rest.end);
  }
  return out.append(rest.of(original));
}

void append_unchanged(std::string& out, ByteView bytes) {
  out.append(bytes);
}

std::string masked_line(LineForm& form, std::vector<Secret> in_line) {
  const std::vector<CopiedRun> runs = runs_of(form);
  spare_escapes(in_line, runs);
  const std::vector<Secret> from_line = carry_over(in_line, runs, &CopiedRun::line, &CopiedRun::source);
  for (Secret& secret : carry_over(form.removed, runs, &CopiedRun::source, &CopiedRun::line))
    in_line.push_back(std::move(secret));
  form.removed.insert(form.removed.end(), from_line.begin(), from_line.end());
  join_overlaps(form.removed);
  if (form.base64.size() > 0 && !form.removed.empty()) {
    const std::string bytes = replace(form.original, form.removed, form.original.size() + Filter::kGrowthMax);
    const ByteView event = after_replace(form.event, form.removed).of(bytes);
    in_line.push_back({form.base64.begin, form.base64.end, security::base64_encode(event)});
  }
  join_overlaps(in_line);
  return replace(form.line, in_line, form.line.size() + Filter::kGrowthMax);
}

}  // namespace ph::filter
