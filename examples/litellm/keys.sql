-- Prints the keys in LiteLLM's database as a fleet file for shoal. It changes nothing. See docs/guides/start/from-litellm.md.
--
--   psql "$DATABASE_URL" -XAtq -v models=chat,embed -f keys.sql > keys.json
--
-- `models` has the names that shoal serves.
-- A team becomes a tenant. So does a user for the keys that are in no team, and all other keys belong to the tenant `litellm`.
\set ON_ERROR_STOP on

WITH owners AS (
    SELECT 'team ' || team_id AS id, coalesce(team_alias, team_id) AS name, blocked, models, max_budget, budget_duration, spend,
           rpm_limit, tpm_limit, max_parallel_requests
    FROM "LiteLLM_TeamTable"
    UNION ALL
    SELECT 'user ' || user_id, coalesce(user_alias, user_email, user_id), false, models, max_budget, budget_duration, spend,
           rpm_limit, tpm_limit, max_parallel_requests
    FROM "LiteLLM_UserTable"
    UNION ALL
    SELECT 'nobody', 'litellm', false, '{}', NULL, NULL, 0, NULL, NULL, NULL
),

-- A key may take its budget and limits from a shared tier. The keys of LiteLLM's web console have a team that is in no table.
keys AS (
    SELECT k.token AS id, coalesce('team ' || k.team_id, 'user ' || u.user_id, 'nobody') AS owner, k.key_alias, k.expires, k.models,
           coalesce(k.max_budget, t.max_budget) AS max_budget, coalesce(k.budget_duration, t.budget_duration) AS budget_duration,
           k.spend, coalesce(k.rpm_limit, t.rpm_limit) AS rpm_limit, coalesce(k.tpm_limit, t.tpm_limit) AS tpm_limit,
           coalesce(k.max_parallel_requests, t.max_parallel_requests) AS max_parallel_requests
    FROM "LiteLLM_VerificationToken" k
    LEFT JOIN "LiteLLM_BudgetTable" t USING (budget_id)
    LEFT JOIN "LiteLLM_UserTable" u USING (user_id)
    WHERE k.blocked IS NOT TRUE
      AND (k.expires IS NULL OR k.expires > now() AT TIME ZONE 'UTC')
      AND coalesce(k.allowed_routes, '{}') <@ '{llm_api_routes}' -- shoal can't keep a key to other routes
),

-- shoal's budgets are for a day, a month, or all time. Another period gets the share of the next shorter one, so no more is spent.
terms AS (
    SELECT id, 0 IN (rpm_limit, tpm_limit, max_parallel_requests) IS TRUE AS is_closed,
           CASE WHEN models <> '{}' AND NOT models && '{all-proxy-models,all-team-models,*}'
                THEN ARRAY(SELECT DISTINCT served FROM unnest(string_to_array(:'models', ',')) AS served, unnest(models) AS pattern
                           WHERE served LIKE replace(replace(pattern, '_', '\_'), '*', '%')) END AS models, -- NULL: all
           jsonb_build_object(
               'budget', jsonb_build_object(
                   'day', CASE WHEN days < 30 THEN trunc(max_budget::numeric / greatest(days, 1), 4) END,
                   'month', CASE WHEN days >= 30 THEN trunc(max_budget::numeric * 30 / days, 4) END,
                   'total', CASE WHEN days IS NULL THEN trunc((max_budget - least(spend, max_budget))::numeric, 4) END),
               'limits', jsonb_build_object('requests', rpm_limit, 'tokens', tpm_limit, 'streams', max_parallel_requests)) AS fields
    FROM (SELECT id, models, max_budget, budget_duration, spend, rpm_limit, tpm_limit, max_parallel_requests FROM owners
          UNION ALL
          SELECT id, models, max_budget, budget_duration, spend, rpm_limit, tpm_limit, max_parallel_requests FROM keys) AS everybody,
         LATERAL (SELECT extract(epoch FROM replace(nullif(budget_duration, ''), 'mo', ' months')::interval)::numeric / 86400 AS days) AS period
),

-- A key may use the models that both it and its owner may use.
usable AS (
    SELECT k.owner, k.id, own.fields || jsonb_build_object(
               'hash', k.id, 'label', left(regexp_replace(k.key_alias, '[^ -~]', '?', 'g'), 64), 'models', allowed.models,
               'expires', to_char(k.expires, 'YYYY-MM-DD"T"HH24:MI:SS"Z"')) AS fields
    FROM keys k
    JOIN owners o ON o.id = k.owner
    JOIN terms own ON own.id = k.id
    JOIN terms above ON above.id = k.owner,
         LATERAL (SELECT CASE WHEN own.models IS NULL OR above.models IS NULL THEN coalesce(own.models, above.models)
                              ELSE ARRAY(SELECT unnest(own.models) INTERSECT SELECT unnest(above.models) ORDER BY 1) END AS models) AS allowed
    WHERE NOT (o.blocked OR own.is_closed OR above.is_closed) AND allowed.models IS DISTINCT FROM '{}'
),

tenants AS (
    SELECT o.id, trim(BOTH '-' FROM left(regexp_replace(lower(o.name), '[^a-z0-9]+', '-', 'g'), 48)) AS name,
           t.fields || jsonb_build_object('keys', jsonb_agg(u.fields ORDER BY u.id)) AS fields
    FROM owners o JOIN terms t USING (id) JOIN usable u ON u.owner = o.id
    GROUP BY o.id, o.name, t.fields
)

-- Owners whose names would be the same stay apart, since a tenant shares its budget and its caches.
SELECT jsonb_pretty(jsonb_strip_nulls(jsonb_build_object('tenants', coalesce(jsonb_object_agg(name, fields), '{}'))))
FROM (SELECT CASE WHEN name <> '' AND count(*) OVER (PARTITION BY name) = 1 THEN name
                  ELSE ltrim(name || '-' || left(md5(id), 8), '-') END AS name, fields
      FROM tenants) AS named;
