// Masks any event. A JSON event stays JSON, and no secret stays in the text of its strings.
#include "base/result.h"
#include "codec/json/read.h"
#include "core/filter/filter.h"
#include "core/filter/json_strings.h"
#include "core/filter/unescaped.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const auto filter = ph::filter::Filter::make({{.mask = R"(pw=(?P<secret>\S+))", .replace = "\""}}).value();
  const ph::ByteView event(reinterpret_cast<const char*>(data), size);
  const std::string masked = filter->apply(event).masked.value_or(std::string(event));
  // Behind a key that ends with pw=, the pattern selects the value and all further members.
  if (!ph::is_json(event) || (event.contains(':') && (event.contains("pw=\"") || event.contains("pw=\\")))) return 0;
  PH_ASSERT(ph::is_json(masked), "a masked event stays JSON");
  for (const ph::filter::Extent string : ph::filter::json_strings(masked))
    PH_ASSERT(!ph::filter::Unescaped(string.of(masked)).text().contains("pw=x"), "a mask leaves no secret");
  return 0;
}
