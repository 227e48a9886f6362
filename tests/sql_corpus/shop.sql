-- A small shop. The ordinary queries run against it, with the guard and without.
CREATE TABLE customers AS SELECT i AS id, ['Ada', 'O''Brien', 'Zoë', '李雷', 'd''Arc', 'a--b'][i % 6 + 1] || ' ' || i AS name,
    ['eu', 'us', 'apac', NULL][i % 4 + 1] AS region, (i * 37 % 1000 - 100)::DECIMAL(9, 2) AS balance,
    DATE '2023-01-01' + (i * 11)::INTEGER AS joined, 'c' || i || '@example.org' AS email FROM range(1, 25) t(i);
CREATE TABLE orders AS SELECT i AS id, i * 7 % 24 + 1 AS customer, ['open', 'paid', 'sent', 'void'][i % 4 + 1] AS status,
    (i * 131 % 900 + 0.25)::DECIMAL(9, 2) AS total, DATE '2024-01-01' + (i * 5)::INTEGER AS placed,
    ['rush', 'gift -- wrap', 'call; then ship', NULL, '50% off'][i % 5 + 1] AS note FROM range(1, 61) t(i);
CREATE TABLE parts AS SELECT i AS id, ['bolt', 'nut', 'union joint', '6" pipe'][i % 4 + 1] AS name,
    'brand ' || i % 3 AS brand, (i * 3.5)::DECIMAL(9, 2) AS price, DATE '2022-03-01' + i::INTEGER AS listed
    FROM range(1, 13) t(i);
CREATE TABLE lines AS SELECT i % 60 + 1 AS "order", i % 12 + 1 AS part, i % 9 + 1 AS quantity,
    (i % 10 / 100)::DECIMAL(4, 2) AS discount, DATE '2024-01-10' + (i * 2)::INTEGER AS shipped FROM range(150) t(i);
CREATE TABLE visits AS SELECT i AS id, TIMESTAMP '2024-05-01' + to_minutes(i * 47) AS seen, [200, 404, 500][i % 3 + 1] AS code,
    ['/', '/a?b=1&c=2', '/q?x=%27%20or%201=1--', '/#top'][i % 4 + 1] AS url, json_object('n', i, 'tags', ['x']) AS body,
    MAP {'team': 't' || i % 2} AS tags, [i, i + 1] AS steps FROM range(40) t(i);
