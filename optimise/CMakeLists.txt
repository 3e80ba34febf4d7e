# Measuring, quantising and distilling models, on the engine's kernels.
shoal_room(optimise LIBS shoal_engine shoal_text shoal_model shoal_base m)
# Loops over every weight or logit are vectorised in every build type, like the kernels. Neither switch changes a result.
set_source_files_properties(compare.c grid.c hessian.c matrix.c rounding.c student_pass.c train.c PROPERTIES
    COMPILE_OPTIONS "-O3;-fno-math-errno;-fno-trapping-math")
