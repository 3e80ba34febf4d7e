/* retries: the promise `bounded`, by the moves that routers log. */
#ifndef SHOAL_TESTS_CLUSTER_RETRIES_H
#define SHOAL_TESTS_CLUSTER_RETRIES_H

void retries_note(const char *line);         /* the fields of a line `resubmit` */
void retries_note_failure(const char *line); /* and of `request_failed` */

#endif
