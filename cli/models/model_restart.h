/* cli/models/model_restart: `shoal model restart` and `shoal model readmit`. */
#ifndef SHOAL_CLI_MODELS_MODEL_RESTART_H
#define SHOAL_CLI_MODELS_MODEL_RESTART_H

int model_restart(int argc, char **argv);
int model_readmit(int argc, char **argv);

#endif
