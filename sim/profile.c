/* profile: see profile.h. */
#include "sim/profile.h"

#include <math.h>

#include "base/check.h"

void profile_count(struct profile_lengths *lengths, uint32_t value)
{
    unsigned shift = 0;
    while (value >> shift >= 256)
        shift++;
    const size_t bin = 128 * shift + (value >> shift);
    CHECK(bin < PROFILE_BINS);
    lengths->counts[bin]++;
    lengths->sums[bin] += value;
    lengths->count++;
    lengths->sum += value;
    lengths->most = MAX_OF(lengths->most, value);
}

void profile_add(struct profile *profile, const struct workload_request *request)
{
    profile->first_s = profile->requests++ == 0 ? request->at_s : profile->first_s;
    const double since_s = request->at_s - profile->first_s, gap_s = since_s - profile->span_s;
    profile->gap_squares += gap_s * gap_s;
    profile->span_s = since_s;
    const uint64_t minute = (uint64_t)(since_s / 60);
    profile->minute_requests = minute == profile->minute ? profile->minute_requests + 1 : 1;
    profile->minute = minute;
    profile->minute_requests_max = MAX_OF(profile->minute_requests_max, profile->minute_requests);
    profile->shared_tokens += request->shared_tokens;
    profile_count(&profile->prompts, request->prompt_tokens);
    profile_count(&profile->answers, request->new_tokens);
}

double profile_rate(const struct profile *profile)
{
    return profile->span_s > 0 ? (double)(profile->requests - 1) / profile->span_s : 0;
}

double profile_peak_rate(const struct profile *profile)
{
    return fmax((double)profile->minute_requests_max / 60, profile_rate(profile));
}

double profile_cv(const struct profile *profile)
{
    if (profile->span_s <= 0)
        return 0;
    return sqrt(fmax(profile->gap_squares * profile_rate(profile) / profile->span_s - 1, 0));
}

double profile_shared(const struct profile *profile)
{
    return (double)profile->shared_tokens / fmax((double)profile->prompts.sum, 1);
}

double profile_mean(const struct profile_lengths *lengths)
{
    return (double)lengths->sum / fmax((double)lengths->count, 1);
}

double profile_quantile(const struct profile_lengths *lengths, double quantile)
{
    uint64_t below = 0;
    for (size_t bin = 0; bin < PROFILE_BINS; bin++) {
        below += lengths->counts[bin];
        if (below > 0 && (double)below >= quantile * (double)lengths->count)
            return (double)lengths->sums[bin] / (double)lengths->counts[bin];
    }
    return 0;
}
