/* review_table: the keys and files of Hugging Face folders that shoal knows; see review.h. */
#include "model/formats/review.h"

const char review_telling_files[] = "*config*.json *.safetensors *.jinja *.tiktoken";
const char review_known_files[] =
    ".* model.safetensors model*-of-*.safetensors adapter_model.safetensors chat_template.jinja "
    "consolidated*.safetensors *processor_config.json configuration.json data_config.json train* ds_* "
    "deepspeed* quant*_config.json ort_config.json";

const struct review_row review_rows[] = {
    {.files = "config.json",
     .objects = "text_config rope_scaling rope_parameters full_attention sliding_attention sentence_transformers",
     .used = "model_type architectures quantization_config tie_word_embeddings num_hidden_layers hidden_size "
             "intermediate_size num_attention_heads num_key_value_heads head_dim vocab_size "
             "max_position_embeddings n_layer n_embd n_inner n_head n_positions hidden_act hidden_activation "
             "rms_norm_eps attn_logit_softcapping final_logit_softcapping use_bidirectional_attention "
             "query_pre_attn_scalar embedding_multiplier residual_multiplier attention_multiplier logits_scaling "
             "layer_types sliding_window sliding_window_pattern use_sliding_window max_window_layers "
             "full_attention_interval no_rope_layers no_rope_layer_interval per_layer_config global_head_dim "
             "num_global_key_value_heads num_kv_shared_layers use_double_wide_mlp hidden_size_per_layer_input "
             "attention_k_eq_v rope_theta rope_local_base_freq rope_interleave rope_type type "
             "partial_rotary_factor factor original_max_position_embeddings low_freq_factor high_freq_factor "
             "beta_fast beta_slow attention_factor mscale mscale_all_dim truncate short_factor long_factor "
             "llama_4_scaling_beta num_local_experts num_experts n_routed_experts n_shared_experts "
             "num_experts_per_tok top_k_experts moe_intermediate_size expert_intermediate_size "
             "shared_expert_intermediate_size norm_topk_prob scoring_func routed_scaling_factor n_group topk_group "
             "swiglu_limit swiglu_alpha linear_num_key_heads linear_num_value_heads linear_key_head_dim "
             "linear_value_head_dim linear_conv_kernel_dim kv_lora_rank q_lora_rank qk_nope_head_dim "
             "qk_rope_head_dim v_head_dim num_nextn_predict_layers num_mtp_layers layer_norm_eps "
             "layer_norm_epsilon position_embedding_type is_decoder activation_function prenorm causal "
             "use_rms_norm qkv_proj_bias mlp_fc[12]_bias rotary_emb_base rotary_emb_fraction "
             "rotary_emb_interleaved rotary_scaling_factor id2label num_labels activation_fn "
             "sbert_ce_default_activation_function",
     .harmless = /* The tensors or other keys say the same. */
     "attention_bias mlp_bias lm_head_bias attn_output_gate add_cross_attention type_vocab_size "
     "vocab_size_per_layer_input pad_vocab_size_multiple enable_moe_block decoder_sparse_step "
     "mlp_only_layers mlp_layer_types first_k_dense_replace moe_layer_freq experts_per_token "
     "initial_context_length qk_head_dim max_trained_positions label2id "
     /* Of parts that text does not pass. */
     "*_token_id *_token_index vision_* audio_* image_* video_* mm_* *projector_* spatial_merge_size "
     "*mrope* mtp_* pooler_* summary_* language_model_only "
     /* Of training, bookkeeping, and how a library runs the model. */
     "_* *version *dtype *dropout* *_pdrop initializer_* *aux_loss* seq_aux router_jitter_noise "
     "gradient_checkpointing pretraining_tp ep_size finetun* problem_type task_specific_params "
     "directionality is_llama_config unsloth_* model_name name_or_path tokenizer_class "
     "transformers.js_config use_cache cache_implementation attn_implementation output_attentions "
     "output_hidden_states output_router_logits output_past return_dict torchscript use_bfloat16 "
     "tf_legacy_loss chunk_size_feed_forward fused_* use_flash_attn use_xentropy dense_seq_output "
     "reorder_and_upcast_attn parallel_block_tied_norm max_length",
     .refused = "is_causal topk_method parallel_block scale_attn_weights scale_attn_by_inverse_layer_idx "
                "rotary_emb_scale_base "
                /* In transformers it is the convolution's activation, too. */
                "qwen3_5*:hidden_act=gelu* "
                /* 1e-4 and more, where it shows that transformers norms latents with 1e-6 regardless. */
                "deepseek_v3:rms_norm_eps=0.* kimi_k2:rms_norm_eps=0.* glm4_moe_lite:rms_norm_eps=0.*",
     .ignored = "auto_map",
     .neutral =
         "is_causal=true topk_method=noaux_tc parallel_block=false scale_attn_weights=true "
         "scale_attn_by_inverse_layer_idx=false is_encoder_decoder=false tie_encoder_decoder=false "
         "rope_interleaved=false interpolate_factor=1 full_attn_mod=1 "
         /* These are published with the code of their class. */
         "phi3:auto_map=* deepseek_v3:auto_map=* kimi_k2:auto_map=* nomic_bert:auto_map=* "
         /* Older releases of transformers saved these defaults of generate(). */
         "do_sample=false early_stopping=false temperature=1 top_k=50 top_p=1 typical_p=1 min_length=0 num_beam*=1 "
         "*_penalty=[01] *_ngram_size=0 num_return_sequences=1 output_scores=* return_dict_* remove_invalid_values=*"},
    {.files = "generation_config.json",
     .used = "eos_token_id temperature top_p top_k min_p repetition_penalty",
     .harmless = /* Requests decide these, or they change only the speed. */
     "_* *version bos_token_id pad_token_id do_sample max_length max_time "
     "num_return_sequences early_stopping length_penalty output_* return_dict* *cache* *compile* "
     "*assistant* *_lookbehind prompt_lookup_num_tokens use_mtp low_memory prefill_chunk_size "
     "attn_implementation trust_remote_code renormalize_logits remove_invalid_values",
     .refused = "*suppress_tokens bad_words_ids sequence_bias",
     .cure = "remove it from the file, and let clients send those tokens as logit_bias",
     .ignored = "max_new_tokens min_length min_new_tokens stop_strings num_beam* typical_p top_h *_cutoff *penalty* "
                "*no_repeat_ngram_size force_words_ids forced_* token_healing "
                "guidance_scale watermarking_config",
     .neutral = "min_*=0 num_beam*=1 typical_p=1 *_cutoff=0 *_penalty=0 encoder_repetition_penalty=1 *_ngram_size=0 "
                "token_healing=false",
     .is_for_routers = true},
    {.files = "tokenizer_config.json special_tokens_map.json chat_template.json",
     .used = "chat_template tokenizer_class added_tokens_decoder *_token additional_special_tokens "
             "extra_special_tokens model_specific_special_tokens add_prefix_space "
             "do_lower_case strip_accents tokenize_chinese_chars model_max_length truncation_side",
     .harmless = /* The vocabulary's own file says the same, or they are about batches, offsets and tidying text. */
     "_* *_file *name_or_path backend is_local local_files_only from_slow use_fast trust_remote_code "
     "auto_map legacy do_basic_tokenize sp_model_kwargs vocab_size errors use_default_system_prompt processor_class "
     "model_input_names max_len max_length stride truncation truncation_strategy pad* trim_offsets "
     "spaces_between_special_tokens "
     "clean_up_tokenization_spaces response_schema response_template",
     .ignored = "split_special_tokens fix_mistral_regex never_split",
     .neutral = "split_special_tokens=false fix_mistral_regex=false",
     .is_for_routers = true},
    {.files = "adapter_config.json",
     .used = "peft_type r lora_alpha rank_pattern alpha_pattern use_rslora target_parameters init_lora_weights "
             "bias lora_bias use_dora use_qalora use_bdlora",
     .harmless = /* The tensors say the same, or they are about training. */
     "target_modules exclude_modules layers_pattern layers_to_transform fan_in_fan_out ensure_weight_tying "
     "*version auto_mapping base_model_name_or_path revision task_type inference_mode lora_dropout "
     "qalora_group_size megatron_* runtime_config eva_config corda_config astra_config loftq_config "
     "lora_ga_config velora_config monteclora_config merge_weights unsloth_*",
     .refused = "init_lora_weights=astra*",
     .cure = "convert the adapter to plain LoRA with PEFT"},
    {.files = "modules.json", .used = "type path", .harmless = "idx name", .is_for_routers = true},
    {.files = "*/config.json",
     .used = "pooling_mode pooling_mode_*token pooling_mode_*_tokens include_prompt out_features bias "
             "activation_function use_residual module_input_name module_output_name",
     .harmless = "*embedding_dimension in_features dropout"},
    {.files = "sentence_bert_config.json config_sentence_transformers.json",
     .used = "max_seq_length do_lower_case transformer_task modality_config model_args model_kwargs config_args "
             "config_kwargs tokenizer_args processor_kwargs processing_kwargs query_expansion prompts "
             "default_prompt_name truncate_dim activation_fn",
     .harmless = "__version__ model_type similarity_fn_name module_output_name unpad_inputs",
     .ignored = "query_length document_length",
     .is_for_routers = true},
    {0},
};
