# Tests that use several rooms. Each folder has one kind of tests, and all can include every room.
#   property/ golden/   *_test.cc: GoogleTest programs, label unit
#   sim/                sim_test and cluster_sim_test, label sim. seeds.h has the variables that select seeds
#   fuzz/               <name>_fuzz.cc: libFuzzer programs under the preset `fuzz`; otherwise they replay corpus/<name>/,
#                       label fuzz
#   integration/        test_*.py: pytest with real processes; *_test.cc: GoogleTest programs with real files and sockets;
#                       label integration
#   spec/               test_*.py: pytest with raw sockets against one process per file; statements.toml and coverage.py
#                       list the normative statements that they test; label spec
#   interop/            test_*.py: tests with other MQTT clients against broker_main.cc or the program itself, label
#                       interop
#   tools/              test_*.py: tests of the tools, label tools; *.cc: programs and preloaded libraries for tests
#   package/            try_package.py: the Debian package in a clean system, run by `tools/dev package --try`;
#                       try_readme.sh: the commands of the README there, run by `tools/dev release-check`
#   bench/              *_bench.cc: Google Benchmark programs; others: load generators
# The list of tests never depends on the installed tools: a test whose tool is missing fails.
set(here ${CMAKE_CURRENT_SOURCE_DIR})

function(ph_test_program name)
  add_executable(${name} ${ARGN})
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR}/appliance ${here})
  target_link_libraries(${name} PRIVATE ${PH_ALL_ROOMS})
endfunction()

add_library(replay_main OBJECT EXCLUDE_FROM_ALL ${here}/fuzz/replay_main.cc)
file(GLOB fuzzers CONFIGURE_DEPENDS ${here}/fuzz/*_fuzz.cc)
foreach(source IN LISTS fuzzers)
  cmake_path(GET source STEM name)
  string(REGEX REPLACE "_fuzz$" "" short ${name})
  if(PH_FUZZ)
    ph_test_program(${name} ${source})
    target_link_options(${name} PRIVATE -fsanitize=fuzzer)
  elseif(PH_TESTS)
    ph_test_program(${name}_replay ${source} $<TARGET_OBJECTS:replay_main>)
    ph_computing_test(fuzz.${short} fuzz 120 ${source} ${name}_replay ${here}/fuzz/corpus/${short})
  endif()
endforeach()

if(PH_TESTS)
  # Adds a test that runs one file with pytest, or the part N/M of its tests.
  function(ph_python_test name label script part)
    add_test(NAME ${name} COMMAND pytest-3 --junitxml=${CMAKE_BINARY_DIR}/reports/${name}.xml ${script})
    set_tests_properties(${name} PROPERTIES LABELS ${label} TIMEOUT 1800 REQUIRED_FILES ${script} ENVIRONMENT
      "PH_PART=${part};POSTHOUSE=$<TARGET_FILE:posthouse>;BROKER_MAIN=$<TARGET_FILE:broker_main>;MQTT_JS=${CMAKE_SOURCE_DIR}/build/interop")
  endfunction()

  foreach(kind property golden)
    file(GLOB tests CONFIGURE_DEPENDS ${here}/${kind}/*_test.cc)
    foreach(source IN LISTS tests)
      cmake_path(GET source STEM name)
      ph_test_program(${kind}_${name} ${source})
      target_link_libraries(${kind}_${name} PRIVATE GTest::gtest GTest::gmock GTest::gtest_main)
      ph_computing_test(unit.${kind}_${name} unit 300 ${source} ${kind}_${name} --gtest_brief=1)
    endforeach()
  endforeach()

  set(sim_parts ${here}/sim/mqtt_client.cc ${here}/sim/network.cc ${here}/sim/node.cc ${here}/sim/world.cc)
  ph_units(units sim_parts ${sim_parts})
  add_library(sim_parts STATIC ${units})
  target_include_directories(sim_parts PRIVATE ${CMAKE_SOURCE_DIR}/appliance ${here})
  target_link_libraries(sim_parts PRIVATE ${PH_ALL_ROOMS})
  target_compile_options(sim_parts PRIVATE ${PH_HOT_OPTIMIZATION})
  function(ph_simulator test program)
    ph_units(units ${program} ${ARGN})
    ph_test_program(${program} ${units})
    target_link_libraries(${program} PRIVATE sim_parts GTest::gtest GTest::gmock GTest::gtest_main)
    target_compile_options(${program} PRIVATE ${PH_HOT_OPTIMIZATION})
    ph_computing_test(${test} sim 600 "${ARGN};${sim_parts}" ${program} --gtest_brief=1)
  endfunction()
  file(GLOB sim CONFIGURE_DEPENDS ${here}/sim/*.cc)
  file(GLOB cluster_sim CONFIGURE_DEPENDS ${here}/sim/cluster_*.cc)
  list(REMOVE_ITEM sim ${sim_parts} ${cluster_sim})
  ph_simulator(sim.seeds sim_test ${sim})
  ph_simulator(sim.cluster cluster_sim_test ${cluster_sim})

  file(GLOB tests CONFIGURE_DEPENDS ${here}/integration/*_test.cc)
  foreach(source IN LISTS tests)
    cmake_path(GET source STEM name)
    string(REGEX REPLACE "_test$" "" short ${name})
    ph_test_program(integration_${name} ${source})
    target_link_libraries(integration_${name} PRIVATE GTest::gtest GTest::gmock GTest::gtest_main)
    ph_computing_test(integration.${short} integration 300 ${source} integration_${name} --gtest_brief=1)
  endforeach()

  foreach(preloaded kill_after disk_fault fixed_identity)
    add_library(${preloaded} MODULE ${here}/tools/${preloaded}.cc)
    target_link_libraries(${preloaded} PRIVATE ${CMAKE_DL_LIBS})
  endforeach()

  # One ctest entry per file of scripts, or several that run side by side (PH_PART in conftest.py). These tests mostly wait for
  # processes, so each takes one slot. This list has the longest files, which ctest starts before the others.
  set(parts_of_integration.access 2)
  set(parts_of_integration.mosquitto_differential 3)
  set(parts_of_integration.agent_modes 1)
  set(parts_of_integration.agent_rotation 5)
  set(parts_of_integration.cluster_members 3)
  set(parts_of_integration.cluster_scenarios 2)
  set(parts_of_integration.compression 2)
  set(parts_of_integration.config_apply 3)
  set(parts_of_integration.recipes 2)
  set(parts_of_integration.remote_interest 1)
  set(parts_of_integration.disk_faults 2)
  set(parts_of_integration.enrolment 2)
  set(parts_of_integration.rollouts 2)
  set(parts_of_integration.files 4)
  set(parts_of_integration.long_way 1)
  set(parts_of_integration.mesh 3)
  set(parts_of_integration.mqtt_target 1)
  set(parts_of_integration.outage 2)
  set(parts_of_integration.retention 3)
  set(parts_of_integration.retirement 1)
  set(parts_of_integration.spool_quota 1)
  set(parts_of_integration.transports 4)
  set(parts_of_spec.abuse 2)
  set(parts_of_spec.abuse_layers 4)
  ph_test_program(broker_main ${here}/interop/broker_main.cc)
  foreach(kind integration spec interop tools)
    file(GLOB scripts CONFIGURE_DEPENDS ${here}/${kind}/test_*.py)
    foreach(script IN LISTS scripts)
      cmake_path(GET script STEM name)
      string(REGEX REPLACE "^test_" "${kind}." file ${name})
      set(parts 1)
      set(cost 1)
      if(parts_of_${file})
        set(parts ${parts_of_${file}})
        set(cost 100)
      endif()
      set(slots 1)
      if(file MATCHES "^integration.(transports|dashboard_browser|interface)$")  # floods of packets; Chromium; many processes
        set(slots ${PH_TEST_SLOTS})
        set(cost 1000)  # so many slots are rarely free later
      endif()
      foreach(part RANGE 1 ${parts})
        set(test ${file})
        if(parts GREATER 1)
          set(test ${file}.${part})
        endif()
        ph_python_test(${test} ${kind} ${script} ${part}/${parts})
        set_tests_properties(${test} PROPERTIES COST ${cost} PROCESSORS ${slots})
      endforeach()
    endforeach()
  endforeach()
  add_test(NAME spec.statements COMMAND /usr/bin/python3 ${here}/spec/coverage.py)  # Debian's, which has pytest
  file(GLOB scripts CONFIGURE_DEPENDS ${here}/spec/coverage.py ${here}/spec/statements.toml)
  set_tests_properties(spec.statements PROPERTIES LABELS spec TIMEOUT 60 REQUIRED_FILES "${scripts}")
endif()

# A build with tests compiles these programs only on request, except for link_load, which tests run.
if(PH_BENCH)
  file(GLOB benches CONFIGURE_DEPENDS ${here}/bench/*_bench.cc)
  if(benches)
    find_package(benchmark REQUIRED)
  endif()
  foreach(source IN LISTS benches)
    cmake_path(GET source STEM name)
    ph_test_program(${name} ${source})
    target_link_libraries(${name} PRIVATE benchmark::benchmark benchmark::benchmark_main)
    set_target_properties(${name} PROPERTIES EXCLUDE_FROM_ALL ${PH_TESTS})
  endforeach()
  file(GLOB loads CONFIGURE_DEPENDS ${here}/bench/*_load.cc)
  foreach(source IN LISTS loads)
    cmake_path(GET source STEM name)
    ph_test_program(${name} ${source})
    if(NOT name STREQUAL link_load)
      set_target_properties(${name} PROPERTIES EXCLUDE_FROM_ALL ${PH_TESTS})
    endif()
  endforeach()
endif()
