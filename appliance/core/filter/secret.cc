#include "core/filter/secret.h"

#include <algorithm>

namespace ph::filter {
namespace {

/// Is modulo 2^64, like the sums of it.
size_t growth(const Secret& secret) {
  return secret.replacement.size() - (secret.end - secret.begin);
}

}  // namespace

void join_overlaps(std::vector<Secret>& secrets) {
  if (secrets.size() < 2) return;
  if (!std::ranges::is_sorted(secrets, {}, &Secret::begin)) std::ranges::stable_sort(secrets, {}, &Secret::begin);
  auto last = secrets.begin();
  for (auto next = last + 1; next != secrets.end(); ++next) {
    if (next->begin < last->end)
      last->end = std::max(last->end, next->end);
    else if (++last != next)
      *last = std::move(*next);
  }
  secrets.erase(last + 1, secrets.end());
}

std::string replace(ByteView text, std::vector<Secret>& secrets, size_t size_max) {
  std::string out;
  out.reserve(text.size() + 1);  // most callers append a newline
  size_t copied = 0;
  for (auto& [begin, end, replacement] : secrets) {
    out.append(text.substr(copied, begin - copied));
    if (out.size() + replacement.size() + text.size() - end > size_max)
      replacement.resize(std::min(replacement.size(), end - begin));
    out.append(replacement);
    copied = end;
  }
  out.append(text.substr(copied));
  return out;
}

Extent after_replace(Extent extent, const std::vector<Secret>& secrets) {
  Extent out = extent;
  size_t grown = 0;
  for (const Secret& secret : secrets) {
    const size_t place = secret.begin + grown;
    grown += growth(secret);
    if (extent.begin > secret.begin) out.begin = extent.begin < secret.end ? place : extent.begin + grown;
    if (extent.end > secret.begin) out.end = std::max(extent.end, secret.end) + grown;
  }
  return out;
}

std::vector<Secret> remainders(const std::vector<Secret>& secrets, const std::vector<Secret>& replaced) {
  std::vector<Secret> out;
  auto gone = replaced.begin();
  size_t grown = 0;
  for (const Secret& secret : secrets) {
    for (size_t at = secret.begin; at < secret.end; at = gone == replaced.end() ? secret.end : gone->end) {
      while (gone != replaced.end() && gone->end <= at) grown += growth(*gone++);
      const size_t end = gone == replaced.end() ? secret.end : std::min(secret.end, gone->begin);
      if (at < end) out.push_back({at + grown, end + grown, secret.replacement});
    }
  }
  return out;
}

std::vector<Secret> compose(const std::vector<Secret>& earlier, const std::vector<Secret>& later, ByteView result) {
  std::vector<Secret> out;
  auto one = earlier.begin(), two = later.begin();
  size_t grown_one = 0, grown_two = 0;
  // Places are those of the text between the two steps.
  const auto place_one = [&] { return one == earlier.end() ? SIZE_MAX : one->begin + grown_one; };
  const auto place_two = [&] { return two == later.end() ? SIZE_MAX : two->begin; };
  while (one != earlier.end() || two != later.end()) {
    size_t end = std::min(place_one(), place_two());
    const size_t source = end - grown_one, target = end + grown_two;
    do {
      if (place_one() <= place_two()) {
        end = std::max(end, place_one() + one->replacement.size());
        grown_one += growth(*one++);
      } else {
        end = std::max(end, two->end);
        grown_two += growth(*two++);
      }
    } while (std::min(place_one(), place_two()) < end);
    out.push_back({source, end - grown_one, std::string(Extent{target, end + grown_two}.of(result))});
  }
  return out;
}

}  // namespace ph::filter
