#include "core/intake/block_gate.h"

#include <gtest/gtest.h>

#include <map>

#include "base/random.h"
#include "codec/event/line_table.h"
#include "codec/event/retained_state.h"
#include "codec/mqtt/properties.h"

namespace ph::intake {
namespace {

const std::vector<filter::Rule> kGateRules = {{.drop = "noise"}, {.mask = R"(pw=(?P<secret>\w+))"}};

event::Block block_with(std::string lines, uint64_t first = 100) {
  event::Block block{
      .category = "a", .id = {{}, StreamId{1}, first, first + lines.size()}, .events = count_newlines(lines)};
  block.payload = Slice(std::move(lines));
  return block;
}

TEST(BlockGate, each_kept_line_has_its_positions_in_a_valid_block) {
  Random random(1);
  for (const size_t count : {1, 5, 20'000}) {
    std::string lines;
    std::map<std::pair<uint64_t, uint64_t>, std::string> expected, found;
    for (size_t i = 0; i < count; ++i) {
      const size_t kind = count > 5 && i > 100 ? 1 + random.below(2) : (i + 1) % 3, first = 100 + lines.size();
      lines += kind == 0 ? "noise\n" : kind == 1 ? "pw=1\n" : "plain\n";
      if (kind > 0) expected[{first, 100 + lines.size()}] = kind == 1 ? "pw=***\n" : "plain\n";
    }
    const BlockGate::Passed passed = BlockGate(kGateRules).pass(block_with(lines));
    for (const event::Block& part : passed.blocks)
      for (const event::Block& line : event::cut_into_lines(event::decode(Slice(event::encode(part))).value()))
        found[{line.id.first, line.id.last}] = line.payload.view();
    EXPECT_EQ(found, expected);
    EXPECT_EQ(passed.counts.dropped, count - expected.size());
  }
}

TEST(BlockGate, without_drops_only_masks_apply) {
  EXPECT_FALSE(BlockGate::make({{.keep = "a", .drop = "b"}}, false));
  EXPECT_EQ(BlockGate::make(kGateRules, false)->pass(block_with("noise pw=1\n")).blocks.at(0).payload.view(),
            "noise pw=***\n");
}

TEST(BlockGate, masks_fields_and_keeps_times) {
  event::Block block = block_with("text\n");
  std::string fields;
  event::put_field(fields, "host", "pw=1");
  auto table = std::make_shared<event::LineTable>();
  table->add(5, 5, {7, fields});
  block.table = table;
  const event::Block out = BlockGate(kGateRules).pass(block).blocks.at(0);
  EXPECT_EQ(event::field_value(event::details_at(out, 0).fields, "host"), "pw=***");
  EXPECT_EQ(event::details_at(out, 0).time_ns, 7);
}

TEST(BlockGate, masks_the_payload_and_properties_of_an_offered_value) {
  event::Block message{
      .kind = event::BlockKind::message, .topic = "t", .stamp = {.version = 1}, .payload = Slice(std::string("pw=1"))};
  std::string expected;
  mqtt::put_user_property(message.properties, "note", "pw=2");
  mqtt::put_user_property(expected, "note", "pw=***");
  for (const char id : {'\x03', '\x08', '\x09'}) {  // content type, response topic, correlation data
    message.properties.append({id, 0, 6}).append("r/pw=3");
    expected.append({id, 0, 8}).append("r/pw=***");
  }
  const auto out = event::unwrap_value(BlockGate(kGateRules).pass(event::wrap_value({message, true})).blocks.at(0));
  EXPECT_EQ(std::tuple(out->message.payload.view(), out->message.properties, out->second_hand),
            std::tuple("pw=***", expected, true));
}

TEST(BlockGate, finds_a_secret_in_two_pieces_also_if_one_comes_again) {
  BlockGate gate(kGateRules);
  event::Block first = block_with("a p\n"), second = block_with("w=12 z\n", 103);
  first.piece = second.piece = true;
  --first.id.last;
  EXPECT_EQ(gate.pass(first).blocks.at(0).payload.view(), "a p\n");
  for (int attempt = 0; attempt < 2; ++attempt) {
    const event::Block out = event::decode(Slice(event::encode(gate.pass(second).blocks.at(0)))).value();
    EXPECT_EQ(std::tuple(out.payload.view(), out.id), std::tuple("w=*** z\n", second.id));
  }
}

TEST(BlockGate, keep_spares_a_stored_event_whose_text_a_mask_has_replaced) {
  BlockGate gate({filter::Rule{.keep = R"(card=\d+)", .mask = R"(card=(?P<secret>\d+))"}});
  EXPECT_EQ(gate.pass_again(block_with("card=***\nother\n")).counts.dropped, 1U);
  EXPECT_EQ(gate.pass(block_with("card=***\nother\n")).counts.dropped, 2U);
}

}  // namespace
}  // namespace ph::intake
