#include "node/letter_wiring.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/log.h"
#include "node/audit_wiring.h"

namespace ph::node {

relay::LetterCopies::Options letter_options(std::string upstream, std::vector<port::EventSource*> sources,
                                            const Ports& ports, Storage& storage) {
  const auto set_aside = [&disk = ports.disk, &files = storage.dead_letters()](port::DeadLetter letter,
                                                                               port::Task durable) {
    auto outcome = std::make_shared<Result<>>();
    disk.run([outcome, &files, letter = std::move(letter)] { *outcome = files.append({letter}); },
             [outcome, durable = std::move(durable)]() mutable {
               if (*outcome) return durable();
               log_error("dead_letter_not_written", {{"error", outcome->error().to_string()}});
             });
  };
  return {std::move(upstream), std::move(sources),
          [&reserve = storage.data_reserve()] { return reserve.spare().value_or(UINT64_MAX); }, set_aside};
}

Result<> hand_over_letter_copies(const settings::Settings& settings, port::KeyedStore& store) {
  return relay::LetterStore::hand_over(store, [&settings](const std::string& upstream, const std::string& route) {
    if (is_link(settings, upstream)) return upstream;
    std::vector<std::string> links;
    if (const auto own = std::ranges::find(settings.routes, route, &settings::Route::name);
        own != settings.routes.end())
      for (const settings::Target& target : own->to)
        if (is_link(settings, target.name())) links.push_back(target.name());
    return links.size() == 1 ? links.front() : std::string();
  });
}

}  // namespace ph::node
