/* cli/models/model_rest: `shoal model wake` and `shoal model rest`: scale a model up from zero, or down to it, now. */
#ifndef SHOAL_CLI_MODELS_MODEL_REST_H
#define SHOAL_CLI_MODELS_MODEL_REST_H

int model_wake(int argc, char **argv);
int model_rest(int argc, char **argv);

#endif
