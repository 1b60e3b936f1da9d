#include "core/filter/filter.h"

#include <algorithm>
#include <utility>

#include "base/json_text.h"
#include "core/filter/journal_entry.h"
#include "core/filter/line_form.h"
#include "core/filter/mask.h"

namespace ph::filter {
namespace {

enum class Action : uint8_t { keep, drop, mask };

std::string with_json_escapes(ByteView text) {
  std::string quoted;
  append_json_string(quoted, text);
  return quoted.substr(1, quoted.size() - 2);
}

}  // namespace

struct Filter::Step {
  Step(Action what, const std::string& text) : action(what), pattern(text, what == Action::mask) {}
  bool drops(bool matches) const { return matches == (action == Action::drop); }

  Action action;
  RulePattern pattern;
  std::shared_ptr<const FilterClues> clues;  // of all steps
  ClueSet::Buckets buckets = 0;
  size_t rule = 0;
  Replacement replacement;
};

/// One line on its way through the steps.
class Filter::Pass {
 public:
  /// `event` is the piece of the line that is the event. `secrets`, unless null, gets all changes of the line.
  Pass(ByteView line, Extent event, std::vector<Secret>* secrets = nullptr, uint64_t reserve_min = kReserveBytesMin)
      : line_(line),
        event_(event),
        secrets_(secrets),
        reserve_(std::max(kScansReserve * line.size(), reserve_min)),
        state_{.budget = {.left = reserve_}, .size_max = line.size() + kGrowthMax} {}

  void skip_last_base64() { state_.skip_last_base64 = true; }
  /// The line continues behind its last byte.
  void set_open(bool open) { state_.open = open; }
  uint64_t scanned() const { return state_.budget.scanned; }

  /// Needs no budget, because it is one search in each view.
  bool matches(const Step& step) {
    if (event_.size() == line_.size()) return views(step).match(step.pattern, step.buckets, state_.budget.scanned);
    if (!event_views_) event_views_ = std::make_unique<LineViews>(event_.of(line_), *step.clues, true);
    return event_views_->match(step.pattern, step.buckets, state_.budget.scanned);
  }

  void mask(const Step& step) {
    constexpr uint64_t kScansPerPass = (kScansPerRule - 2) / 2;  // `keep` and `drop` each need one
    // One pattern must not get the unused shares of all others.
    state_.budget.left = std::min(state_.budget.left, reserve_);
    const uint64_t share = kScansPerPass * line_.size() / (intact_ ? 2 : 1);
    std::vector<Secret> secrets;
    if (views(step).may_match(step.buckets) || state_.open)
      secrets = find_secrets(step.pattern, step.replacement, *views_, state_, share);
    if (intact_ && intact_->views.may_match(step.buckets)) add_from_intact(step, share, secrets);
    if (secrets.empty()) return;
    const auto crosses_value = [this](const Secret& secret) {
      const ByteView bytes = line_.substr(secret.begin, secret.end - secret.begin);
      return bytes.contains('"') || bytes.contains('\\');
    };
    if (!intact_ && std::ranges::any_of(secrets, crosses_value))
      intact_ = std::make_unique<Intact>(line_, *step.clues, is_piece());
    change(std::move(secrets));
  }

  Outcome finish() {
    const bool overrun = state_.unsearched < event_.end;
    if (overrun) {
      size_t begin = state_.unsearched;
      // A character of UTF-8 has up to three continuation bytes, and must not be cut.
      while (begin > 0 && state_.unsearched - begin < 3 && (line_[begin] & 0xC0) == 0x80) --begin;
      change({{begin, line_.size(), std::string(kReplacement)}});
    }
    if (masked_) masked_->erase(event_.end).erase(0, event_.begin);
    return {.masked = std::move(masked_), .overrun = overrun, .scanned_bytes = scanned()};
  }

  /// Masks each text like a line, and adds its secrets to `form.removed`. All texts share the least reserve.
  static Outcome mask_texts(const Filter& filter, LineForm& form) {
    Outcome out;
    for (const auto& [source, in_json] : form.texts) {
      ByteView text = source.of(form.original);
      std::optional<Unescaped> plain;
      if (in_json && text.contains('\\')) text = plain.emplace(text).text();
      std::vector<Secret> secrets;
      Pass pass(text, {0, text.size()}, &secrets, kReserveBytesMin - std::min(kReserveBytesMin, out.scanned_bytes));
      for (const auto& step : filter.steps_)
        if (step->action == Action::mask) pass.mask(*step);
      if (pass.finish().overrun) out.overrun = true;
      out.scanned_bytes += pass.scanned();
      for (const auto& [begin, end, replacement] : secrets) {
        const Extent place = plain ? plain->to_source({begin, end}) : Extent{begin, end};
        form.removed.push_back({source.begin + place.begin, source.begin + place.end,
                                in_json ? with_json_escapes(replacement) : replacement});
      }
    }
    return out;
  }

 private:
  /// A secret that runs over a quote or an escape can take the key of the next secret with it: in `pw=1\nBearer x`,
  /// `pw=\S+` leaves " x". Later masks therefore also search the line as it was before.
  struct Intact {
    Intact(ByteView bytes, const FilterClues& clues, bool piece) : line(bytes), views(line, clues, piece) {}
    std::string line;
    LineViews views;
    std::vector<Secret> replaced;
  };

  bool is_piece() const { return state_.open || event_.size() < line_.size(); }
  LineViews& views(const Step& step) { return views_ ? *views_ : views_.emplace(line_, *step.clues, is_piece()); }

  void add_from_intact(const Step& step, uint64_t share, std::vector<Secret>& secrets) {
    const size_t unsearched = std::exchange(state_.unsearched, SIZE_MAX);
    const auto found = find_secrets(step.pattern, step.replacement, intact_->views, state_, share);
    move_unsearched(intact_->replaced);
    state_.unsearched = std::min(state_.unsearched, unsearched);
    for (Secret& secret : remainders(found, intact_->replaced)) secrets.push_back(std::move(secret));
    join_overlaps(secrets);
  }

  void move_unsearched(const std::vector<Secret>& secrets) {
    size_t& place = state_.unsearched;
    if (place != SIZE_MAX) place = after_replace({place, place}, secrets).begin;
  }

  void change(std::vector<Secret> secrets) {
    views_.reset();
    event_views_.reset();
    masked_ = replace(line_, secrets, state_.size_max);
    line_ = *masked_;
    event_ = after_replace(event_, secrets);
    move_unsearched(secrets);
    if (intact_) intact_->replaced = compose(intact_->replaced, secrets, line_);
    if (secrets_) *secrets_ = compose(*secrets_, secrets, line_);
  }

  ByteView line_;
  Extent event_;
  std::vector<Secret>* secrets_;
  uint64_t reserve_;
  MaskState state_;
  std::optional<std::string> masked_;
  std::unique_ptr<LineViews> event_views_;  // if the event is only a piece of the line
  std::unique_ptr<Intact> intact_;
  std::optional<LineViews> views_;
};

Filter::Filter() = default;
Filter::~Filter() = default;

std::expected<std::shared_ptr<const Filter>, std::string> Filter::make(const std::vector<Rule>& rules) {
  auto out = std::make_shared<Filter>();
  const auto clues = std::make_shared<FilterClues>();
  for (size_t index = 0; index < rules.size(); ++index) {
    const Rule& rule = rules[index];
    if (rule.keep.empty() && rule.drop.empty() && rule.mask.empty())
      return std::unexpected("a filter needs `keep`, `drop` or `mask`, with a pattern");
    if (rule.replace && rule.mask.empty()) return std::unexpected("`replace` is for a filter with `mask`");
    const std::string replacement = rule.replace.value_or(std::string(kReplacement));
    if (replacement.size() > kReplacementMax || replacement.contains('\n'))
      return std::unexpected("`replace` must be one line of at most " + std::to_string(kReplacementMax) + " bytes");
    for (const auto& [action, text] :
         {std::pair(Action::keep, &rule.keep), {Action::drop, &rule.drop}, {Action::mask, &rule.mask}}) {
      if (text->empty()) continue;
      if (text->size() > kPatternMax)
        return std::unexpected("the pattern is longer than " + std::to_string(kPatternMax) + " bytes");
      Step& step = *out->steps_.emplace_back(std::make_unique<Step>(action, *text));
      if (!step.pattern.error.empty())
        return std::unexpected("the pattern is no regular expression: " + step.pattern.error);
      step.clues = clues;
      step.buckets = clues->add(step.pattern, action == Action::mask);
      step.rule = index;
      step.replacement = {replacement, with_json_escapes(replacement)};
    }
  }
  return out;
}

Filter::Outcome Filter::apply(ByteView line, size_t first, size_t last, bool open) const {
  if (auto form = last - first == line.size() && !open ? journal_form(line) : std::nullopt) {
    Outcome out = apply(*form);
    if (out.masked) out.masked = with_byte_arrays(std::move(*out.masked), line.size() + kGrowthMax);
    return out;
  }
  Pass pass(line, {first, last});
  pass.set_open(open);
  for (const auto& step : steps_) {
    if (step->action == Action::mask)
      pass.mask(*step);
    else if (step->drops(pass.matches(*step)))
      return {.dropped_by = step->rule, .scanned_bytes = pass.scanned()};
  }
  return pass.finish();
}

bool Filter::searches_texts() const {
  return !steps_.empty() && steps_.front()->clues->anchored_mask;
}

Filter::Outcome Filter::mask(ByteView value) const {
  Pass pass(value, {0, value.size()});
  for (const auto& step : steps_)
    if (step->action == Action::mask) pass.mask(*step);
  return pass.finish();
}

Filter::Outcome Filter::apply_escaped(ByteView original, Escape escape) const {
  if (journal_form(original)) {
    Outcome out = apply(original);
    if (const auto plain = std::exchange(out.masked, std::nullopt)) escape(out.masked.emplace(), *plain);
    return out;
  }
  LineForm form;
  form.reset(original, {0, original.size()});
  form.append(original, escape);
  return apply(form);
}

Filter::Outcome Filter::apply(LineForm& form) const {
  std::vector<Secret> in_original, in_line;
  Pass original(form.original, form.event, &in_original), line(form.line, {0, form.line.size()}, &in_line);
  original.set_open(form.open);
  if (form.base64.size() > 0) line.skip_last_base64();
  const bool differs = form.line != form.original;
  Outcome out;
  for (const auto& step : steps_) {
    if (step->action == Action::mask) {
      original.mask(*step);
      if (differs) line.mask(*step);
    } else if (!out.dropped_by && step->drops(original.matches(*step) || (differs && line.matches(*step)))) {
      out.dropped_by = step->rule;
      // The next piece needs the secrets of this one.
      if (form.event.end == form.original.size() && !form.names_category) break;
    }
  }
  const bool original_overrun = original.finish().overrun, line_overrun = line.finish().overrun;
  const Outcome texts = searches_texts() ? Pass::mask_texts(*this, form) : Outcome{};
  out.scanned_bytes = original.scanned() + line.scanned() + texts.scanned_bytes;
  form.removed.insert(form.removed.end(), in_original.begin(), in_original.end());
  join_overlaps(form.removed);
  if (out.dropped_by && !form.names_category) return out;
  if (!form.removed.empty() || !in_line.empty()) out.masked = masked_line(form, std::move(in_line));
  if (out.dropped_by) return {.dropped_by = out.dropped_by, .scanned_bytes = out.scanned_bytes};
  out.overrun = original_overrun || line_overrun || texts.overrun;
  return out;
}

Filter::LineCounts Filter::apply_to_lines(Slice& lines) const {
  const ByteView text = lines.view();
  std::string out;
  size_t copied = 0;  // unchanged lines are copied together
  LineCounts counts;
  for (size_t at = 0, end = 0; at < text.size(); at = end + 1) {
    end = text.find('\n', at);
    const Outcome outcome = apply(text.substr(at, end - at));
    if (!outcome.dropped_by && !outcome.masked) continue;
    out.append(text.substr(copied, at - copied));
    copied = end + 1;
    if (outcome.masked) out.append(*outcome.masked).push_back('\n');
    counts.dropped += outcome.dropped_by.has_value();
    counts.overruns += outcome.overrun;
  }
  if (copied > 0) lines = Slice(std::move(out.append(text.substr(copied))));
  return counts;
}

}  // namespace ph::filter
