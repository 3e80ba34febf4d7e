# The parts without a network; what crosses one is in tests/e2e/test_pull.py and test_supply.py.
foreach(name choose digest download head listing name origin remote s3 settings sums supply)
    shoal_unit_test(hub ${name} LIBS shoal_hub)
endforeach()
shoal_unit_test(hub relay LIBS shoal_swarm shoal_hub)
shoal_unit_test(hub swarm LIBS shoal_swarm shoal_coordinator shoal_hub)
