# dwd and dwctl in one image, without compilers, run by a user without rights.
#   docker build -f deploy/docker/Dockerfile -t dwd .

FROM python:3.13-slim AS build
WORKDIR /src
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_ONLY_BINARY=:all:
COPY requirements.lock pyproject.toml ./
COPY tools/lock.py tools/
# Everything with its hash checked; then what the daemon needs of it, once more, for the image.
RUN python -m venv /build && /build/bin/pip install --quiet --require-hashes -r requirements.lock \
 && /build/bin/python tools/lock.py --runtime >/runtime.lock \
 && python -m venv /opt/dwd && /opt/dwd/bin/pip install --quiet --require-hashes -r /runtime.lock
COPY README.md LICENSE ./
COPY dwd dwd
COPY dwctl dwctl
RUN /build/bin/pip wheel --quiet --no-deps --no-build-isolation --wheel-dir /dist . \
 && /opt/dwd/bin/pip install --quiet --no-index --no-deps /dist/*.whl

FROM python:3.13-slim
RUN useradd --system --uid 7400 --home-dir /var/lib/dwd --shell /usr/sbin/nologin dwd \
 && install -d -o dwd -g dwd -m 0700 /var/lib/dwd /operator /tokens \
 && install -d /etc/dwd
COPY --from=build /opt/dwd /opt/dwd
COPY deploy/dwd.toml /etc/dwd/dwd.toml
COPY --chmod=0755 deploy/docker/node.sh /usr/local/bin/dwd-node
ENV PATH=/opt/dwd/bin:$PATH PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
USER dwd
WORKDIR /var/lib/dwd
VOLUME /var/lib/dwd
EXPOSE 7400 7480 7490
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=3s --start-period=60s --retries=6 \
  CMD ["python", "-c", "import urllib.request as u; u.urlopen('http://127.0.0.1:7490/health/started', timeout=2)"]
ENTRYPOINT ["dwd-node"]
