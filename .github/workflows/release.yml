# Builds and starts both images on each architecture, then publishes each under one tag (docs/development.md#releasing).
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

env:
  REGISTRY: ${{ vars.REGISTRY }}
  REGISTRY_USER: ${{ vars.REGISTRY_USER }}
  IMAGE_NAME: ${{ vars.IMAGE_NAME }}
  REPOSITORY: ${{ vars.REGISTRY }}/${{ vars.IMAGE_NAME }}

jobs:
  image:
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check the variables and the tag
        run: |
          for name in REGISTRY REGISTRY_USER IMAGE_NAME; do
            test -n "${!name}" || { echo "set the repository variable $name"; exit 1; }
          done
          grep -qxF "VERSION = \"${GITHUB_REF_NAME#v}\"" dwd/base/version.py ||
            { echo "the tag differs from the version in dwd/base/version.py"; exit 1; }
      - run: make image REPOSITORY="$REPOSITORY"
      - name: Start a store from the image
        run: |
          docker run --detach --init --name dwd "$REPOSITORY:${GITHUB_REF_NAME#v}" quickstart
          timeout 120 sh -c 'until docker exec dwd dwd-health; do sleep 2; done' || { docker logs dwd; exit 1; }
      - name: Start the -root image in place of MinIO, and make a bucket
        run: |
          password=$(openssl rand -hex 16)
          docker run --detach --name minio --env MINIO_ROOT_USER=admin --env MINIO_ROOT_PASSWORD="$password" \
            "$REPOSITORY:${GITHUB_REF_NAME#v}-root" server /data
          docker exec minio sh -c "mc alias set here http://localhost:9000 admin $password && mc mb here/photos" ||
            { docker logs minio; exit 1; }
      - name: Push the images of this architecture
        env:
          ARCHITECTURE: ${{ matrix.architecture }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          docker login "$REGISTRY" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_PASSWORD"
          for image in "$REPOSITORY:${GITHUB_REF_NAME#v}"{,-root}; do
            docker tag "$image" "$image-$ARCHITECTURE"
            docker push "$image-$ARCHITECTURE"
          done

  manifest:
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - name: Publish both architectures under the release's tags
        env:
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          docker login "$REGISTRY" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_PASSWORD"
          for image in "$REPOSITORY:${GITHUB_REF_NAME#v}"{,-root}; do
            docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          done
