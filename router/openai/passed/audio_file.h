/* router/openai/passed/audio_file: the length of a recording, from the headers in its file.
 *
 * It reads WAV, FLAC, Ogg, MP3, MP4 and WebM. Browsers write the last two without a total, so their fragments are added up. No sound
 * is decoded, and headers can be wrong, so the result suits a reservation but not a bill. Pure; linear in the file's length. */
#ifndef SHOAL_ROUTER_OPENAI_PASSED_AUDIO_FILE_H
#define SHOAL_ROUTER_OPENAI_PASSED_AUDIO_FILE_H

#include "base/bytes.h"

enum { AUDIO_FILE_SECOND_BYTES_MIN = 16 }; /* even compressed silence takes more */

/* Returns 0 if the format is unknown, if the file does not tell its length, or if it is too small for the length that it tells. */
double audio_file_seconds(struct bytes file);

#endif
