shoal_unit_test(traffic period LIBS shoal_traffic)
shoal_unit_test(traffic gpu_time LIBS shoal_traffic)
