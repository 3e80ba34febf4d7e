/* cli/cluster/member_rotate: `shoal member rotate`: gives a program another key pair, on its own host. */
#ifndef SHOAL_CLI_CLUSTER_MEMBER_ROTATE_H
#define SHOAL_CLI_CLUSTER_MEMBER_ROTATE_H

int member_rotate(int argc, char **argv);

#endif
