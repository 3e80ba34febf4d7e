/* audio_file: see audio_file.h. Each reader starts at the file's first byte after an ID3 tag, and returns seconds. */
#include "router/openai/passed/audio_file.h"

#include <math.h>

#include "base/check.h"
#include "proto/settings.h"

static uint64_t big_endian(struct cursor *in, size_t bytes)
{
    uint64_t value = 0;
    while (bytes-- > 0) {
        value = value << 8 | cursor_u8(in);
    }
    return value;
}

static bool has_more(const struct cursor *in)
{
    return !in->bad && cursor_left(in) > 0;
}

static double seconds_of(uint64_t count, uint64_t per_second)
{
    return per_second > 0 ? (double)count / (double)per_second : 0;
}

/* A program that writes to a pipe leaves the size of the data at 0 or at its maximum. */
static double read_wav(struct cursor *in)
{
    uint32_t second_bytes = 0;
    for (cursor_skip(in, 12); has_more(in);) {
        const struct bytes name = cursor_take(in, 4);
        const size_t size = cursor_u32le(in);
        if (bytes_is(name, "data")) {
            return seconds_of(size > 0 && size < cursor_left(in) ? size : cursor_left(in), second_bytes);
        }
        struct cursor chunk = cursor_of(cursor_take(in, size + size % 2));
        if (bytes_is(name, "fmt ")) {
            cursor_skip(&chunk, 8);
            second_bytes = cursor_u32le(&chunk);
        }
    }
    return 0;
}

static double read_flac(struct cursor *in)
{
    cursor_skip(in, 18);
    const uint64_t bits = big_endian(in, 8); /* 20 for the sample rate, 8 for the layout, and 36 for the count */
    return seconds_of(bits % (UINT64_C(1) << 36), bits >> 44);
}

/* ---- Ogg */

/* Returns 0 unless the packet begins a stream of sound. */
static uint64_t ogg_sample_rate(struct bytes packet)
{
    struct cursor in = cursor_of(packet);
    if (bytes_starts_with(packet, BYTES_LITERAL("\001vorbis"))) {
        cursor_skip(&in, 12);
        return cursor_u32le(&in);
    }
    if (bytes_starts_with(packet, BYTES_LITERAL("\177FLAC"))) {
        cursor_skip(&in, 27);
        return big_endian(&in, 3) >> 4;
    }
    return bytes_starts_with(packet, BYTES_LITERAL("OpusHead")) ? 48000 : 0;
}

/* Each page tells the number of its last sample. That number jumps where a file was cut out of a longer stream. */
static double read_ogg(struct cursor *in)
{
    enum { PAGE_S_MAX = 60 };
    uint64_t rate = 0, reached = 0, samples = 0;
    uint32_t sound = 0;
    while (bytes_is(cursor_take(in, 4), "OggS")) {
        cursor_skip(in, 2);
        const uint64_t position = cursor_u64le(in);
        const uint32_t stream = cursor_u32le(in);
        size_t size = 0;
        cursor_skip(in, 8);
        for (unsigned segments = cursor_u8(in); segments > 0; segments--) {
            size += cursor_u8(in);
        }
        const struct bytes packets = cursor_take(in, size);
        if (rate == 0) {
            rate = ogg_sample_rate(packets);
            sound = stream;
        } else if (stream == sound && position != UINT64_MAX) {
            samples += position - reached <= PAGE_S_MAX * rate ? position - reached : 0;
            reached = position;
        }
    }
    return seconds_of(samples, rate);
}

/* ---- MP3 */

/* Each frame has a bit rate of its own, so all of them are counted. Most of the file must consist of frames. */
static double read_mp3(struct cursor *in)
{
    enum { LAYER_3_MASK = 0xffe600, LAYER_3 = 0xffe200, MPEG_1 = 3 };
    static const unsigned rates[4][4] = {{11025, 12000, 8000}, {0}, {22050, 24000, 16000}, {44100, 48000, 32000}};
    static const unsigned kilobits[2][16] = {{0, 8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160},
                                             {0, 32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320}};
    const size_t others_max = cursor_left(in) / 2;
    size_t others = 0;
    double seconds = 0;
    while (has_more(in) && others <= others_max) {
        struct cursor ahead = *in;
        const uint64_t header = big_endian(&ahead, 3), version = header >> 11 & 3;
        const unsigned rate = rates[version][header >> 2 & 3], samples = version == MPEG_1 ? 1152 : 576;
        const unsigned second_bytes = 125 * kilobits[version == MPEG_1][header >> 4 & 15];
        if ((header & LAYER_3_MASK) == LAYER_3 && rate > 0 && second_bytes > 0) {
            cursor_skip(in, samples * second_bytes / rate + (header >> 1 & 1));
            seconds += seconds_of(samples, rate);
        } else {
            cursor_skip(in, 1);
            others++;
        }
    }
    return others <= others_max ? seconds : 0;
}

/* ---- MP4 */

/* The file's first track. Its durations are in ticks. */
struct track {
    uint64_t id, second_ticks;
    uint64_t total, fragments;     /* what its header tells, and the sum of its fragments */
    uint64_t usual_sample, sample; /* of a sample that tells none: in the whole file, and in this fragment */
    bool has_fragment;             /* the fragment that is being read is one of its own */
};

/* A box's flags tell which optional fields it has. */
static size_t fields_bytes(uint64_t flags)
{
    return 4 * (size_t)__builtin_popcountll(flags);
}

static void read_samples(struct track *track, uint64_t flags, struct cursor *box)
{
    enum { LEADING_FIELDS = 0x5, DURATIONS = 0x100, FIELDS_AFTER_DURATION = 0xe00 };
    const uint64_t count = big_endian(box, 4);
    if ((flags & DURATIONS) == 0) {
        track->fragments += count * track->sample;
        return;
    }
    for (cursor_skip(box, fields_bytes(flags & LEADING_FIELDS)); has_more(box);) {
        track->fragments += big_endian(box, 4);
        cursor_skip(box, fields_bytes(flags & FIELDS_AFTER_DURATION));
    }
}

static void read_box(struct track *track, struct bytes name, struct cursor *box)
{
    enum { LONG_OFFSET = 0x1, DESCRIPTION = 0x2, DURATION = 0x8 };
    const size_t time_bytes = cursor_u8(box) == 1 ? 8 : 4;
    const uint64_t flags = big_endian(box, 3);
    if (bytes_is(name, "tkhd") && track->id == 0) {
        cursor_skip(box, 2 * time_bytes);
        track->id = big_endian(box, 4);
    } else if (bytes_is(name, "mdhd") && track->second_ticks == 0) {
        cursor_skip(box, 2 * time_bytes);
        track->second_ticks = big_endian(box, 4);
        track->total = big_endian(box, time_bytes);
    } else if (bytes_is(name, "trex") && big_endian(box, 4) == track->id) {
        cursor_skip(box, 4);
        track->usual_sample = big_endian(box, 4);
    } else if (bytes_is(name, "tfhd")) {
        track->has_fragment = big_endian(box, 4) == track->id;
        cursor_skip(box, 2 * fields_bytes(flags & LONG_OFFSET) + fields_bytes(flags & DESCRIPTION));
        track->sample = flags & DURATION ? big_endian(box, 4) : track->usual_sample;
    } else if (bytes_is(name, "trun") && track->has_fragment) {
        read_samples(track, flags, box);
    }
}

/* A box that holds other boxes is entered by not skipping it. */
static double read_mp4(struct cursor *in)
{
    struct track track = {0};
    while (has_more(in)) {
        const uint64_t size = big_endian(in, 4);
        const struct bytes name = cursor_take(in, 4);
        const uint64_t content_bytes = size == 1 ? big_endian(in, 8) - 16 : size - 8;
        if (setting_word_position("moov|trak|mdia|mvex|moof|traf", name) < 0) {
            struct cursor box = cursor_of(cursor_take(in, content_bytes));
            read_box(&track, name, &box);
        }
    }
    return seconds_of(track.fragments > 0 ? track.fragments : track.total, track.second_ticks);
}

/* ---- WebM */

/* The first bit that is set tells how many bytes the number has, and is not a part of it. */
static uint64_t ebml_number(struct cursor *in)
{
    const uint64_t first = cursor_u8(in);
    size_t more = 0;
    while (more < 7 && first < 0x80U >> more) {
        more++;
    }
    return (first & 0x7fU >> more) << 8 * more | big_endian(in, more);
}

/* The time from the first block to the last. Browsers leave the sizes of the segment and its clusters open. */
static double read_webm(struct cursor *in)
{
    enum { SEGMENT = 0x8538067, INFO = 0x549a966, CLUSTER = 0xf43b675, BLOCK_GROUP = 0x20 };
    enum { TICK_NS = 0xad7b1, CLUSTER_TIME = 0x67, BLOCK = 0x21, SIMPLE_BLOCK = 0x23 };
    double tick_ns = 1e6, cluster = 0, first = INFINITY, last = 0;
    while (has_more(in)) {
        const uint64_t id = ebml_number(in);
        const uint64_t size = ebml_number(in);
        if (id == SEGMENT || id == INFO || id == CLUSTER || id == BLOCK_GROUP) {
            continue;
        }
        struct cursor element = cursor_of(cursor_take(in, size));
        if (id == TICK_NS) {
            tick_ns = (double)big_endian(&element, element.length);
        } else if (id == CLUSTER_TIME) {
            cluster = (double)big_endian(&element, element.length);
        } else if (id == BLOCK || id == SIMPLE_BLOCK) {
            (void)ebml_number(&element); /* its track */
            const double time = cluster + (int16_t)big_endian(&element, 2);
            first = fmin(first, time);
            last = fmax(last, time);
        }
    }
    return fmax(last - first, 0) * tick_ns / 1e9;
}

/* ---- the format */

static const struct {
    size_t at;
    const char *signature;
    double (*read)(struct cursor *in);
} formats[] = {
    {8, "WAVE", read_wav}, {0, "fLaC", read_flac}, {0, "OggS", read_ogg},
    {0, "\xff", read_mp3}, {4, "ftyp", read_mp4},  {0, "\x1a\x45\xdf\xa3", read_webm},
};

static struct cursor after_id3_tag(struct bytes file)
{
    struct cursor in = cursor_of(file);
    if (bytes_starts_with(file, BYTES_LITERAL("ID3"))) {
        uint64_t size = 0;
        cursor_skip(&in, 6);
        for (int i = 0; i < 4; i++) {
            size = size << 7 | cursor_u8(&in);
        }
        cursor_skip(&in, size);
    }
    return in;
}

double audio_file_seconds(struct bytes file)
{
    struct cursor in = after_id3_tag(file);
    for (size_t i = 0; i < COUNT_OF(formats); i++) {
        struct cursor ahead = in;
        cursor_skip(&ahead, formats[i].at);
        if (bytes_is(cursor_take(&ahead, strlen(formats[i].signature)), formats[i].signature)) {
            const double seconds = formats[i].read(&in);
            return seconds * AUDIO_FILE_SECOND_BYTES_MIN <= (double)file.length ? seconds : 0;
        }
    }
    return 0;
}
