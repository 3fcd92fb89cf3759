# The part of the Makefile that chooses the version of Go, the C libraries, and how the server is linked.

# If the installed Go is later than the tested series, the go command downloads the toolchain in go.mod. A toolchain
# that the user has chosen stays.
TOOLCHAIN          := $(ROOT)deploy/toolchain.sh
SELECTED_TOOLCHAIN := $(shell GOTOOLCHAIN='$(GOTOOLCHAIN)' $(TOOLCHAIN) select)
ifneq ($(SELECTED_TOOLCHAIN),)
export GOTOOLCHAIN := $(SELECTED_TOOLCHAIN)
endif

# Unless RocksDB 7.8 is installed, every command gets the flags for the libraries that `setup` unpacks.
LIBRARIES := $(ROOT)deploy/libraries.sh
libraries  = $(shell CXX='$(CXX)' $(LIBRARIES) $1)
# UNPACKED holds the preprocessor flags for the unpacked libraries. make computes it before `setup` runs, so it must
# already be empty if `setup` is about to install RocksDB with apt. Otherwise the first and the second build would have
# different flags, and Go would compile everything twice.
UNPACKED  := $(shell export CXX='$(CXX)'; $(dir $(LIBRARIES))setup.sh installs-rocksdb || $(LIBRARIES) --print CGO_CPPFLAGS)
ifneq ($(UNPACKED),)
export CGO_LDFLAGS  := $(call libraries,--print CGO_LDFLAGS)
export CGO_CPPFLAGS := $(UNPACKED)
endif

# LIBC is a folder with another build of glibc to link the server with, which the LGPL entitles its users to.
LIBC   :=
STATIC  = -linkmode external -extldflags "-static$(if $(LIBC), -B$(abspath $(LIBC))/)"

# The server is linked statically if the static C and C++ libraries are available, and dynamically otherwise. Only the
# packaging targets refuse a dynamically linked server.
STATIC_IF_POSSIBLE = $(if $(or $(LIBC),$(call libraries,--can-link-statically && echo yes)),$(STATIC))
