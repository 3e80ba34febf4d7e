# Builds shoal from a clone, without the modules for CUDA and RDMA.
#
#   docker build -t shoal .
#   docker build --target packages --output build/packages .    # the archive, the RPM and the Debian package
#
# BASE may be any image with glibc 2.34, such as vLLM's. packaging/kubernetes/Dockerfile has the image for Kubernetes.
ARG BASE=debian:12-slim

FROM debian:12 AS build
# tools/deps installs GCC and CMake with it.
COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
ENV PATH=/source/build/toolchain:$PATH
RUN apt-get -q update && apt-get -q -y install ca-certificates
COPY . /source
RUN cd /source && tools/deps --runtime && apt-get -q -y install --no-install-recommends rpm
RUN cd /source && cmake --preset release -DSHOAL_TESTS=OFF && cmake --build build/release
RUN cpack --config /source/build/release/CPackConfig.cmake -G "TGZ;RPM;DEB" -B /packages && \
    rm -r /packages/_CPack_Packages && \
    mkdir /unpacked && tar -xf /packages/shoal-*.tar.gz -C /unpacked --strip-components=2

FROM scratch AS packages
COPY --from=build /packages /

FROM $BASE
RUN test -e /etc/ssl/certs || { apt-get -q update && apt-get -q -y install ca-certificates && rm -rf /var/lib/apt/lists/*; }
COPY --from=build /unpacked /usr/local
# A base such as vLLM's has its own, which would take the command for its arguments.
ENTRYPOINT []
CMD ["shoal", "--help"]
