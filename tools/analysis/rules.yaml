# Our own rules for semgrep. Each has cases in cases.py.txt that it must find, and cases that it must leave alone.
rules:
  # It looks at one function at a time. tools/sql_rule follows names through the whole source.
  - id: sql-from-values
    message: A value becomes part of an SQL statement. Bind it as a parameter, or quote a name with quote_identifier().
    severity: ERROR
    languages: [python]
    mode: taint
    options: {taint_assume_safe_booleans: true, taint_assume_safe_indexes: true}
    pattern-sources:
      - patterns:
          - pattern: |
              def $FUNCTION(..., $GIVEN, ...): ...
          - pattern-not: |
              def $FUNCTION(..., $GIVEN: LiteralString, ...): ...
          - metavariable-regex: {metavariable: $GIVEN, regex: ^(?!self$|cls$)}
          - focus-metavariable: $GIVEN
    pattern-sanitizers:
      - pattern: dwd.base.sql_text.quote_identifier(...)
      - pattern: dwd.base.sql_text.placeholders(...)
      - pattern: len(...)
      - patterns:
          - pattern: $ONE if $CONDITION else $OTHER
          - focus-metavariable: $CONDITION
      - patterns: # these choose among literals, and are declared to
          - pattern: $CHOOSE(...)
          - metavariable-regex: {metavariable: $CHOOSE, regex: '(.*\.)?(own_rows_sql|table_of|kinds_condition|schema_of|_bucket_select_sql)$'}
    pattern-propagators:
      - {pattern: $PIECES.append($PIECE), from: $PIECE, to: $PIECES}
      - {pattern: $PIECES.extend($PIECE), from: $PIECE, to: $PIECES}
    pattern-sinks:
      - patterns:
          - pattern: $DB.$RUN($STATEMENT, ...)
          - metavariable-regex: {metavariable: $RUN, regex: ^(run|run_many|row|rows|sql)$}
          - metavariable-regex: {metavariable: $DB, regex: '.*(tx|reader|db|connection|cursor)$'}
          - focus-metavariable: $STATEMENT
      - patterns:
          - pattern: $DB.$RUN($STATEMENT, ...)
          - metavariable-regex: {metavariable: $RUN, regex: ^execute(many|script)?$}
          - focus-metavariable: $STATEMENT

  - id: sql-quoted-by-hand
    message: A value is put between SQL's quotes. Bind it as a parameter.
    severity: ERROR
    languages: [python]
    pattern-regex: \b(SELECT|UPDATE|DELETE|INSERT|WHERE|AND|ATTACH|INTO)\b.*'%?(\{[a-z][^}']*\}|%s)%?'

  - id: tls-off
    message: This connection does not encrypt, or does not verify its peer.
    severity: ERROR
    languages: [python]
    pattern-either:
      - pattern: $CALL(..., ssl=False, ...)
      - pattern: $CALL(..., verify_ssl=False, ...)
      - pattern: $CALL(..., validate_certs=False, ...)
      - pattern: $CONTEXT.check_hostname = False
      - pattern: ssl.CERT_NONE
      - pattern: ssl._create_unverified_context
      - pattern: ssl.TLSVersion.TLSv1
      - pattern: ssl.TLSVersion.TLSv1_1
      - pattern: ssl.TLSVersion.MINIMUM_SUPPORTED
      - pattern: $GRPC.insecure_channel(...)
      - pattern: $SERVER.add_insecure_port(...)

  - id: eval
    message: This can run whatever its input says.
    severity: ERROR
    languages: [python]
    pattern-either:
      - pattern: eval(...)
      - pattern: exec(...)
      - pattern: pickle.loads(...)
      - pattern: pickle.load(...)
      - pattern: marshal.loads(...)
      - pattern: yaml.unsafe_load(...)
      - pattern: asyncio.create_subprocess_shell(...)
      - pattern: jinja2.Template(...)

  - id: unbounded-read
    message: The other side decides how much memory this takes. Read in pieces, up to a limit.
    severity: ERROR
    languages: [python]
    pattern-either:
      # Our own streams, and gRPC's, return one bounded piece from read(). These are the names of aiohttp's and asyncio's.
      - patterns:
          - pattern: await $STREAM.read()
          - metavariable-regex: {metavariable: $STREAM, regex: '.*(answer|response|reply|request|content|reader)$'}
      - pattern: await $STREAM.read(-1)
      - pattern: await $MESSAGE.text()
      - pattern: await $MESSAGE.json()
      - pattern: await $REQUEST.post()
      - pattern: zlib.decompress(...)
      - pattern: gzip.decompress(...)
      - pattern: bz2.decompress(...)
      - pattern: lzma.decompress(...)
      - pattern: zstandard.decompress($DATA)
      - pattern: $ARCHIVE.extractall(...)
