# dwd and dwctl in one image, without compilers or pip. Runs as an unprivileged user, and supports a read-only root.
#   make image                      (docs/containers.md#run-in-containers)
# BASE is any Debian with Python 3.15 as `python`, and its headers. Pin it by digest for a reproducible build.
ARG BASE=docker.io/library/python:3.15-slim

FROM $BASE AS system
# PDF reports need these fonts for keys and names in non-Latin scripts. Unused styles are removed.
# The name of libldap differs between releases of Debian. Health checks written for MinIO run curl.
RUN apt-get update -qq \
 && apt-get install -y -qq --no-install-recommends curl fonts-noto-core fonts-noto-cjk fonts-symbola \
 && apt-get satisfy -y -qq --no-install-recommends 'libldap2 | libldap-2.5-0' \
 && find /usr/share/fonts -type f \( -name '*Bold*' -o -name '*Italic*' -o -name 'NotoSerifCJK*' \) -delete \
 && apt-get clean && rm -rf /var/lib/apt/lists/*

FROM system AS build
WORKDIR /src
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_ONLY_BINARY=:all:
COPY requirements.lock pyproject.toml ./
COPY tools/lock.py tools/
# Install all dependencies with hash checks, then install only the runtime dependencies for the image.
RUN python -m venv /build && /build/bin/pip install --quiet --no-compile --require-hashes -r requirements.lock \
 && /build/bin/python tools/lock.py --runtime >/runtime.lock \
 && python -m venv --without-pip /opt/dwd \
 && /build/bin/pip --python /opt/dwd/bin/python install --quiet --require-hashes -r /runtime.lock
COPY requirements-ldap.lock ./
RUN apt-get update -qq && apt-get install -y -qq --no-install-recommends gcc libc6-dev libldap-dev libsasl2-dev \
 && PIP_ONLY_BINARY=:none: /build/bin/pip wheel --quiet --require-hashes --no-build-isolation --wheel-dir /ldap \
      -r requirements-ldap.lock \
 && /build/bin/pip --python /opt/dwd/bin/python install --quiet --no-index --no-deps /ldap/*.whl
COPY README.md LICENSE ./
COPY dwd dwd
COPY dwctl dwctl
COPY docs docs
RUN /build/bin/pip wheel --quiet --no-deps --no-build-isolation --wheel-dir /dist . \
 && /build/bin/pip --python /opt/dwd/bin/python install --quiet --no-index --no-deps /dist/*.whl
COPY tools/release/sbom.py ./
RUN /opt/dwd/bin/python -I sbom.py --system >/sbom.cdx.json

FROM system AS common
# The base image has no bytecode for the standard library, and Python cannot cache it on a read-only root.
# A new volume copies the mode of its mount point, and must be writable under any --user.
# Compose files for MinIO mount /data and /root/.minio/certs, and call its programs by name. Its sh is bash, which
# expands braces, and passes process 1 on to the last command. Its working directory is /.
RUN groupadd --gid 7400 dwd \
 && useradd --uid 7400 --gid dwd --home-dir /var/lib/dwd --shell /usr/sbin/nologin dwd \
 && install -d -o dwd -g dwd -m 1777 /var/lib/dwd /operator /tokens /data \
 && chmod 711 /root \
 && ln -s /usr/local/bin/dwd-node /usr/bin/minio && ln -s /usr/local/bin/dwd-node /usr/bin/docker-entrypoint.sh \
 && ln -sf bash /usr/bin/sh \
 && install -d /etc/dwd /usr/share/dwd \
 && rm -rf /usr/local/bin/pip* /usr/local/lib/python3*/site-packages/* /usr/local/lib/python3*/ensurepip \
 && python -m compileall -q -x '/(tests?|idlelib|tkinter|turtledemo)/' \
      "$(python -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')" \
 && find / -xdev -type f -perm /6000 -exec chmod a-s {} +
COPY --from=build /opt/dwd /opt/dwd
COPY --from=build /sbom.cdx.json /usr/share/dwd/sbom.cdx.json
COPY deploy/dwd.toml /etc/dwd/dwd.toml
COPY --chmod=0755 deploy/docker/node.sh /usr/local/bin/dwd-node
COPY --chmod=0755 deploy/docker/health.py /usr/local/bin/dwd-health
COPY --chmod=0755 deploy/docker/mc.py /usr/bin/mc
ARG RELEASE
ARG REVISION
LABEL org.opencontainers.image.title=dwd \
      org.opencontainers.image.description="A distributed storage cluster: S3 objects on Raft and erasure coding" \
      org.opencontainers.image.licenses=Apache-2.0 \
      org.opencontainers.image.version=$RELEASE \
      org.opencontainers.image.revision=$REVISION
ENV HOME=/var/lib/dwd PATH=/opt/dwd/bin:/usr/local/bin:/usr/bin:/bin PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
WORKDIR /
VOLUME /var/lib/dwd /data
EXPOSE 7400 7403 7480 7490 9000
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=15s --timeout=5s --start-period=60s --retries=3 CMD ["dwd-health"]
ENTRYPOINT ["dwd-node"]
CMD ["dwd", "run", "--config", "/etc/dwd/dwd.toml"]

# The tag RELEASE-root runs as root, as MinIO's image does. It is a stage, because the layer cache of Debian 12's
# podman and buildah ignores a build argument in USER.
FROM common AS root
USER 0:0

FROM common
# Numeric, so that Kubernetes can verify that the user is not root.
USER 7400:7400
