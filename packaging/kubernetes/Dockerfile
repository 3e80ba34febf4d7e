# One image for all of shoal's programs, made from its Debian packages. The build context is the folder that has them:
#
#   cpack --config build/release/CPackConfig.cmake -G DEB -B build/image
#   cp "$(command -v kubectl)" build/image    # for the Job that bootstraps the cluster
#   docker build -f packaging/kubernetes/Dockerfile -t IMAGE build/image
#
# For GPUs, pass a BASE that has cuBLAS and NCCL, and PACKAGES="shoal shoal-cuda".
ARG BASE=debian:12-slim
FROM $BASE
ARG PACKAGES=shoal
COPY *.deb kubectl* /tmp/packages/
RUN apt-get -q update && \
    DEBIAN_FRONTEND=noninteractive apt-get -q -y install --no-install-recommends \
        $(for package in $PACKAGES; do echo /tmp/packages/"$package"_*.deb; done) && \
    if [ -e /tmp/packages/kubectl ]; then install /tmp/packages/kubectl /usr/local/bin; fi && \
    rm -rf /tmp/packages /var/lib/apt/lists/* && \
    useradd --uid 10001 --user-group --home-dir /var/lib/shoal --no-create-home --shell /usr/sbin/nologin shoal-pod && \
    install -d -o 10001 -g 10001 /var/lib/shoal
ENV HOME=/var/lib/shoal SHOAL_DIR=/var/lib/shoal USER=shoal-pod
USER 10001:10001
# A base such as vLLM's has its own, which would take the command for its arguments.
ENTRYPOINT []
CMD ["shoal", "--help"]
