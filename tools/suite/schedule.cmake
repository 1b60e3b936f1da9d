# Schedules the entries of ctest by their recorded times. `tools/dev test` offers 100 slots for each core, and an entry takes
# its measured share of a core. So many entries that only wait run side by side, and the cores are not overloaded.
set(PH_SLOTS_PER_CORE 100)
# The share is an average, and is recorded beside other entries, which makes it too small. So entries reserve more. With
# only a fifth more, six processes wait for each core, and their delays decide the races of tests.
set(PH_SLOTS_PER_BUSY_CORE 160)
# At most 12 entries for each core, because each one needs memory and ports (tests/harness/node.py).
set(PH_SLOTS_MIN 8)

# CMake computes only with integers, so the times are tenths of a second.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tests/times.txt)
file(STRINGS ${CMAKE_SOURCE_DIR}/tests/times.txt rows REGEX "^[^#]")
foreach(row IN LISTS rows)
  if(NOT row MATCHES "^([^ ]+) ([0-9]+)\\.([0-9]) ([0-9]+)\\.([0-9])$")
    message(FATAL_ERROR "tests/times.txt: expected NAME SECONDS CPU_SECONDS, each number with one decimal: ${row}")
  endif()
  math(EXPR wall_of_${CMAKE_MATCH_1} "10 * ${CMAKE_MATCH_2} + ${CMAKE_MATCH_3}")
  math(EXPR cpu_of_${CMAKE_MATCH_1} "10 * ${CMAKE_MATCH_4} + ${CMAKE_MATCH_5}")
endforeach()

# Adds the entry NAME, which runs the command in the further arguments.
function(ph_add_entry name)
  add_test(NAME ${name} WORKING_DIRECTORY ${CMAKE_BINARY_DIR}  # with ccache, __FILE__ is relative to this folder
    COMMAND python3 -IS ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/measure.py ${CMAKE_BINARY_DIR}/reports/${name}.cpu ${ARGN})
  set(wall 600)  # a new entry: one minute, with a quarter of a core
  set(cpu 150)
  if(DEFINED wall_of_${name})
    set(wall ${wall_of_${name}})
    set(cpu ${cpu_of_${name}})
  endif()
  math(EXPR slots "${PH_SLOTS_PER_BUSY_CORE} * ${cpu} / ${wall}")
  # The times are those without a sanitizer. With one, nodes compute more than they wait. With a share of a core they would
  # miss the product's fixed timeouts, such as 1 s for a piece of a preload.
  if(PH_SANITIZE OR slots GREATER PH_SLOTS_PER_CORE)
    set(slots ${PH_SLOTS_PER_CORE})
  elseif(slots LESS PH_SLOTS_MIN)
    set(slots ${PH_SLOTS_MIN})
  endif()
  # ctest starts the highest cost first. If a long entry started last, the cores would be idle until its end.
  set_tests_properties(${name} PROPERTIES PROCESSORS ${slots} COST ${wall})
endfunction()
